import { Body, Controller, Module, Param, Post } from '@nestjs/common';
import { QueueAdmin } from '@kinetis/nestjs-queue';
import { Endpoints } from './webhooks/endpoints.js';
import { WebhookClient } from './webhooks/webhook-client.js';
import { Webhooks, WebhooksModule } from './webhooks/webhooks.module.js';

// The test's receiver runs on this machine.
WebhookClient.prototype.isPublic = (address) => address === '127.0.0.1';

@Controller('endpoints')
class EndpointsController {
  constructor(
    private readonly webhooks: Webhooks,
    private readonly endpoints: Endpoints,
    private readonly admin: QueueAdmin,
  ) {}

  @Post()
  create(@Body('url') url: string) {
    return this.endpoints.create(url);
  }

  @Post(':id/send')
  send(@Param('id') id: string, @Body() event: object) {
    return this.webhooks.send(id, event);
  }

  @Post(':id/replay')
  replay(@Param('id') id: string) {
    return this.webhooks.replay(id);
  }

  @Post('skip')
  skip(@Body('job') job: string) {
    return this.admin.cancel(job);
  }
}

@Module({ imports: [WebhooksModule], controllers: [EndpointsController] })
export class FixtureModule {}
