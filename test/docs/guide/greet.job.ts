import { Handle, Job } from '@kinetis/nestjs-queue';
import { Journal } from './journal.js';

@Job({ name: 'mail.greet', aliases: ['SendGreeting'] }) // the class used to be called SendGreeting
export class Greet {
  constructor(
    readonly who: string,
    readonly language: string = 'en', // older jobs do not have this argument
  ) {}

  @Handle()
  handle(journal: Journal): void {
    journal.write(`greeted ${this.who} in ${this.language}`);
  }
}
