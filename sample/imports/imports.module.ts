import { Module } from '@nestjs/common';
import { Mailer } from '../registrations/mailer.js';
import { ImportedRows } from './imported-rows.js';
import { ImportsController } from './imports.controller.js';
import { ImportsProcessor } from './imports.processor.js';

@Module({
  controllers: [ImportsController],
  providers: [Mailer, ImportedRows, ImportsProcessor],
})
export class ImportsModule {}
