import { Injectable, Module } from '@nestjs/common';
import { provideJobs, Queue, QueueAdmin } from '@kinetis/nestjs-queue';
import { Endpoints } from './endpoints.js';
import { SendWebhook } from './send-webhook.job.js';
import { WebhookClient } from './webhook-client.js';

@Injectable()
export class Webhooks {
  constructor(
    private readonly queue: Queue,
    private readonly admin: QueueAdmin,
    private readonly endpoints: Endpoints,
  ) {}

  send(endpointId: string, event: object): Promise<string> {
    return this.queue.push(new SendWebhook(endpointId, JSON.stringify(event)));
  }

  /** Enables the endpoint, which then gets every webhook that it has missed, in order. */
  async replay(endpointId: string): Promise<void> {
    await this.endpoints.markHealthy(endpointId);
    await this.admin.resumeGroup('webhooks', endpointId);
  }
}

@Module({
  providers: [Webhooks, Endpoints, WebhookClient, ...provideJobs(SendWebhook)],
  exports: [Webhooks, Endpoints],
})
export class WebhooksModule {}
