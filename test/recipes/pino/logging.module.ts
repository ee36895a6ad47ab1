import { Module } from '@nestjs/common';
import { LoggerModule } from 'nestjs-pino';
import { JobLogContext } from './job-log-context.js';

@Module({
  imports: [
    LoggerModule.forRoot({
      pinoHttp: {
        level: 'info',
        redact: ['req.headers.authorization', 'req.headers.cookie', 'res.headers["set-cookie"]'],
      },
    }),
  ],
  providers: [JobLogContext],
})
export class LoggingModule {}
