import { Module } from '@nestjs/common';
import { KinetisQueueModule, provideJobs } from '@kinetis/nestjs-queue';
import { redis } from '@kinetis/nestjs-queue/redis';
import { MailBridge } from './mail.bridge.js';
import { MailWatch } from './mail-watch.js';
import { Mailer } from './mailer.js';
import { AnnounceArticle, Articles, Publishing, RenderArticle } from './publish-article.js';
import { Publish, Render } from './publish-video.js';
import { Registrations } from './registrations.js';
import { MailProcessor } from './send-welcome.job.js';

@Module({
  imports: [
    // #region connection
    KinetisQueueModule.forRoot({
      connections: {
        // BullMQ's keys start with "bull", so both libraries can share a server.
        default: redis({
          url: process.env['REDIS_URL'] ?? 'redis://127.0.0.1:6379',
          prefix: process.env['SHOP_PREFIX'] ?? 'shop',
        }),
      },
    }),
    // #endregion
  ],
  providers: [
    Articles,
    MailBridge,
    MailProcessor,
    MailWatch,
    Mailer,
    Publishing,
    Registrations,
    ...provideJobs(RenderArticle, AnnounceArticle, Render, Publish),
  ],
})
export class AppModule {}
