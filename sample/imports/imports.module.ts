import { Module } from '@nestjs/common';
import { Mailer } from '../registrations/mailer.js';
import { ImportsController } from './imports.controller.js';
import { ImportsProcessor } from './imports.processor.js';

@Module({
  controllers: [ImportsController],
  providers: [Mailer, ImportsProcessor],
})
export class ImportsModule {}
