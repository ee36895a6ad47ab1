import { Injectable } from '@nestjs/common';
import { Queue } from '@kinetis/nestjs-queue';
import { SendWelcome } from './send-welcome.job.js';

@Injectable()
export class Registrations {
  constructor(private readonly queue: Queue) {}

  /** Returns false if a welcome email for this address is already queued. */
  async register(email: string): Promise<boolean> {
    const id = await this.queue.push(new SendWelcome({ email, plan: 'free' }), {
      delaySeconds: 60,
      priority: 10,
      uniqueKey: `welcome-${email}`,
    });
    return id !== null;
  }
}
