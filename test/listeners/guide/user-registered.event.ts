import { Arg, Sensitive } from '@kinetis/nestjs-queue';

export class UserRegistered {
  constructor(
    readonly userId: number,
    readonly email: string,
    @Arg(Date) readonly at: Date,
    @Sensitive() readonly token: string, // shown as [redacted]
  ) {}

  get confirmationLink(): string {
    return `https://example.org/confirm/${this.token}`;
  }
}
