import { Injectable } from '@nestjs/common';

@Injectable()
export class Mailer {
  async send(to: string, subject: string): Promise<void> {
    console.log(`Mail to ${to}: ${subject}`); // Call your mail provider here.
  }
}
