import { Injectable, Logger } from '@nestjs/common';

@Injectable()
export class Mailer {
  private readonly logger = new Logger(Mailer.name);

  async send(to: string, subject: string): Promise<void> {
    this.logger.log(`Mail to ${to}: ${subject}`); // Call your mail provider here.
  }
}
