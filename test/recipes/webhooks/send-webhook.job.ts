import { createHmac } from 'node:crypto';
import {
  DeferJobException,
  FailJobException,
  Handle,
  Job,
  JobDelivery,
  QueueAdmin,
  Sensitive,
} from '@kinetis/nestjs-queue';
import { type Endpoint, Endpoints } from './endpoints.js';
import { WebhookClient } from './webhook-client.js';

const THREE_DAYS_MS = 3 * 24 * 3_600_000;

@Job({
  queue: 'webhooks',
  group: (job: SendWebhook) => job.endpointId,
  maxAttempts: 10_000, // The three days end the retries long before this.
  backoff: { base: 10, factor: 2, max: 3_600, jitter: 0.2 },
})
export class SendWebhook {
  constructor(
    readonly endpointId: string,
    @Sensitive() readonly body: string,
  ) {}

  @Handle()
  async handle(
    endpoints: Endpoints,
    client: WebhookClient,
    admin: QueueAdmin,
    delivery: JobDelivery,
  ): Promise<void> {
    const endpoint = await endpoints.find(this.endpointId);
    if (endpoint === undefined) return; // The tenant has deleted it.
    try {
      await this.send(endpoint, client, delivery);
    } catch (error) {
      delivery.signal.throwIfAborted(); // That is not the receiver's fault.
      const since = Math.max(delivery.pushedAt.getTime(), endpoint.healthyAt.getTime());
      if (!(error instanceof FailJobException) && Date.now() - since < THREE_DAYS_MS) throw error;

      await admin.pauseGroup('webhooks', this.endpointId);
      await endpoints.markDisabled(this.endpointId, (error as Error).message);
      throw new DeferJobException(0, 'The endpoint is disabled.');
    }
    await endpoints.markHealthy(this.endpointId);
  }

  private async send({ url, secret }: Endpoint, client: WebhookClient, delivery: JobDelivery): Promise<void> {
    if (!URL.canParse(url)) throw new FailJobException('A webhook needs a valid URL.');
    const timestamp = Math.floor(Date.now() / 1_000);
    const signature = createHmac('sha256', secret).update(`${delivery.id}.${timestamp}.${this.body}`);
    const status = await client.post(new URL(url), this.body, {
      headers: {
        'content-type': 'application/json',
        'idempotency-key': delivery.id,
        'x-timestamp': String(timestamp),
        'x-signature': signature.digest('hex'),
      },
      signal: AbortSignal.any([delivery.signal, AbortSignal.timeout(15_000)]),
    });
    if (status === 410) throw new FailJobException('The receiver returned 410.');
    if (status < 200 || status > 299) throw new Error(`The receiver returned ${status}.`);
  }
}
