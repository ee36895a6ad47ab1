import { DeferJobException, Handle, Job, JobDelivery } from '@kinetis/nestjs-queue';

@Job({
  queue: 'webhooks',
  group: (job: SendWebhook) => job.tenant,
  maxAttempts: 10,
  backoff: { base: 10, factor: 2 },
  timeoutSeconds: 15,
})
export class SendWebhook {
  constructor(
    readonly tenant: string,
    readonly url: string,
    readonly body: string,
  ) {}

  @Handle()
  async handle(delivery: JobDelivery): Promise<void> {
    const response = await fetch(this.url, {
      method: 'POST',
      headers: { 'content-type': 'application/json', 'idempotency-key': delivery.id },
      body: this.body,
      redirect: 'manual',
      signal: delivery.signal,
    });
    await response.body?.cancel();
    if (response.status === 429) {
      await delivery.pauseGroup({ seconds: 60 });
      throw new DeferJobException(0);
    }
    if (!response.ok) throw new Error(`The receiver returned ${response.status}.`);
  }
}
