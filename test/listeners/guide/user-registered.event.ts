import { Arg, Sensitive } from '@kinetis/nestjs-queue';

/** The constructor's arguments are serialized, and the worker rebuilds the event from them. */
// #region event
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
// #endregion
