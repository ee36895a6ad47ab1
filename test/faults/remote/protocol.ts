import type { Socket } from 'node:net';
import { deserialize, serialize } from 'node:v8';
import type { NewJob, QueueBackend, ReservedItem, Settlement } from '@kinetis/nestjs-queue';

/** The calls that a process can make to a backend served by another process. Receipts are serialized as numbers. */
export interface RemoteCalls {
  about(): Pick<QueueBackend, 'capabilities' | 'leaseSeconds'>;
  store(jobs: readonly NewJob[]): ReturnType<QueueBackend['store']>;
  reserve(queues: readonly string[], limit: number): Promise<readonly ReservedItem[]>;
  settle(settlements: readonly Settlement[]): ReturnType<QueueBackend['settle']>;
  count(queue: string): ReturnType<QueueBackend['count']>;
}

export interface RemoteCall {
  readonly number: number;
  readonly method: keyof RemoteCalls;
  readonly args: readonly unknown[];
}

export interface RemoteResponse {
  readonly number: number;
  readonly answer: unknown;
}

const LENGTH_BYTES = 4;

/** Writes one value: its length, then its structured clone. */
export function writeFrame(socket: Socket, value: unknown): void {
  const bytes = serialize(value);
  const length = Buffer.alloc(LENGTH_BYTES);
  length.writeUInt32BE(bytes.length);
  socket.write(Buffer.concat([length, bytes]));
}

/** Calls `take` with each received value, in order. */
export function readFrames(socket: Socket, take: (value: unknown) => void): void {
  let rest: Buffer = Buffer.alloc(0);
  socket.on('data', (chunk: Buffer) => {
    rest = Buffer.concat([rest, chunk]);
    while (rest.length >= LENGTH_BYTES) {
      const end = LENGTH_BYTES + rest.readUInt32BE();
      if (rest.length < end) return;
      take(deserialize(rest.subarray(LENGTH_BYTES, end)));
      rest = rest.subarray(end);
    }
  });
}
