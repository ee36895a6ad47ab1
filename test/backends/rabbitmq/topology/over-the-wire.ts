import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import type { MessageHeaders } from '../../../../lib/backends/rabbitmq/message.js';

interface Codec {
  encodeTable(buffer: Buffer, table: object, offset: number): number;
  decodeFields(bytes: Buffer): MessageHeaders;
}

const require = createRequire(import.meta.url);
// amqplib does not export its codec, but the test needs the real one.
const codec = require(join(dirname(require.resolve('amqplib')), 'lib/codec.js')) as Codec;

/** Encodes and decodes headers as amqplib does, within its size limit. */
export function overTheWire(headers: MessageHeaders = {}): MessageHeaders {
  const bytes = Buffer.alloc(65_536);
  const length = codec.encodeTable(bytes, headers, 0);
  return codec.decodeFields(bytes.subarray(4, length));
}
