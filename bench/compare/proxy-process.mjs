// A TCP proxy that delays and counts the requests to a server. It counts by protocol, so a pipeline is several requests.
import { connect, createServer } from 'node:net';

const { host, port, protocol, delayMs, counts } = JSON.parse(process.argv[2]);

/** Each returns the length of the first message and whether it is a request. The length is NaN while it is unknown. */
const FIRST_MESSAGE = {
  redis(bytes) {
    let at = 0;
    const nextNumber = () => {
      const end = bytes.indexOf('\r\n', at);
      const number = end === -1 ? NaN : Number(bytes.toString('latin1', at + 1, end));
      at = end + 2;
      return number;
    };
    let parts = nextNumber();
    for (; parts > 0; parts -= 1) {
      const length = nextNumber();
      if (Number.isNaN(length)) break;
      at += length + 2;
    }
    return [parts === 0 ? at : NaN, true];
  },
  // A startup message has no type. A simple query (Q) or a sync (S) ends a request.
  postgres(bytes) {
    if (bytes.length < 5) return [NaN];
    if (bytes[0] === 0) return [bytes.readUInt32BE(0), false];
    return [1 + bytes.readUInt32BE(1), 'QS'.includes(String.fromCodePoint(bytes[0]))];
  },
  // A command is a packet with the sequence number 0.
  mysql: (bytes) => (bytes.length < 4 ? [NaN] : [4 + bytes.readUIntLE(0, 3), bytes[3] === 0]),
  // After the protocol header, a request is a frame of type 1.
  amqp(bytes) {
    if (bytes.length < 8) return [NaN];
    return bytes.toString('latin1', 0, 4) === 'AMQP'
      ? [8, false]
      : [8 + bytes.readUInt32BE(3), bytes[0] === 1];
  },
  http(bytes) {
    const end = bytes.indexOf('\r\n\r\n');
    if (end === -1) return [NaN];
    const [, length = 0] = /content-length: (\d+)/i.exec(bytes.toString('latin1', 0, end)) ?? [];
    return [end + 4 + Number(length), true];
  },
};

/** `bytes` counts both directions. */
const traffic = { requests: 0, bytes: 0 };

function counting() {
  let unread = Buffer.alloc(0);
  return (chunk) => {
    unread = Buffer.concat([unread, chunk]);
    for (;;) {
      const [length, isRequest] = FIRST_MESSAGE[protocol](unread);
      if (!(length <= unread.length)) return;
      if (isRequest) traffic.requests += 1;
      unread = unread.subarray(length);
    }
  };
}

/** Timers count whole milliseconds and can fire early, so the time is checked again. */
function delaying(server) {
  const held = [];
  function release() {
    while (held[0]?.dueAt <= performance.now()) server.write(held.shift().chunk);
    if (held.length > 0) setTimeout(release, 1);
  }
  return (chunk) => {
    if (held.push({ chunk, dueAt: performance.now() + delayMs }) === 1) setTimeout(release, delayMs);
  };
}

const proxy = createServer({ noDelay: true }, (client) => {
  const server = connect({ host, port, noDelay: true });
  client.on('data', delayMs > 0 ? delaying(server) : (chunk) => server.write(chunk));
  if (counts) {
    client.on('data', counting());
    for (const socket of [client, server]) socket.on('data', ({ length }) => (traffic.bytes += length));
  }
  server.pipe(client);
  // The last requests of a client may still be held.
  client.on('error', () => {}).on('close', () => setTimeout(() => server.destroy(), delayMs + 5));
  server.on('error', () => client.destroy());
});
proxy.listen(0, '127.0.0.1', () => process.send(proxy.address().port));
process.on('message', (message) =>
  message === 'end' ? proxy.close(() => process.exit()) : process.send(traffic),
);
process.on('disconnect', () => process.exit());
