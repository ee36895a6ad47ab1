import type { WireValue } from '../../contract/index.js';
import type { WatchOptions } from '../../state/index.js';
import type { ClassFilter } from './class-filter.js';

/** The options of `output()`. */
export interface OutputOptions extends WatchOptions {
  /** Begins after the piece with this position, such as the header `Last-Event-ID`. Defaults to the start. */
  readonly after?: string | null | undefined;
}

/** One value that a job has passed to `delivery.write()`. */
export interface OutputPiece<Data = WireValue> {
  readonly data: Data;
  /** Pass it as `after` to continue from here. */
  readonly position: string;
  /** It rises when the job, or this step, has started over. Drop the earlier pieces of the job or the step then. */
  readonly attempt: number;
  /** The name of the step that wrote it. It is absent in a job without steps. */
  readonly step?: string;
}

export interface OutputHooks {
  follow(id: string, options: OutputOptions, filter?: ClassFilter): AsyncGenerator<OutputPiece, void>;
  /** Call after a status, or its data, has been deleted. */
  deleteUnlessKept(id: string): Promise<void>;
}
