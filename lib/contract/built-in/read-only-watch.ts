/**
 * What a backend knows about whether its server is read-only. Such a server may be a former primary, which still answers reads
 * but gets no more jobs. The backend keeps reconnecting while that lasts, so that it follows the host name to the new primary.
 */
export interface ReadOnlyWatch {
  readonly isReadOnly: boolean;
  /** The `performance.now()` at which a response last showed it. The polls of an idle worker do. */
  readonly observedAt: number;
  /** Asks the server. It may reject if the server does not respond. */
  check(): Promise<void>;
}

/** How long a connection that is in use goes without showing whether its server is read-only, in milliseconds. */
export const READ_ONLY_CHECK_MS = 10_000;
