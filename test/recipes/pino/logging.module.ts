import { Module } from '@nestjs/common';
import { LoggerModule } from 'nestjs-pino';
import pino from 'pino';
import { JobLogContext } from './job-log-context.js';

@Module({
  imports: [
    LoggerModule.forRoot({
      pinoHttp: {
        level: 'info',
        stream: pino.destination({ sync: true }), // keeps the last lines of a job that blocks or crashes
        redact: ['req.headers.authorization', 'req.headers.cookie', 'res.headers["set-cookie"]'],
      },
    }),
  ],
  providers: [JobLogContext],
})
export class LoggingModule {}
