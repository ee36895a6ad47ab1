// A worker process for the backend and the queue in its arguments. It stops cleanly when its parent disconnects.
import { once } from 'node:events';
import { clientOf } from './busy-system.mjs';

const client = await clientOf(JSON.parse(process.argv[2]));
await client.workers.start({ queues: [process.argv[3]], concurrency: 50 });
process.send('ready');
await once(process, 'disconnect');
await client.close();
