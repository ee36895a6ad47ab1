// Runs the SQS emulator in a process that can be frozen: `node emulator-process.mjs <port> <queue>…`
import { startFauxqs } from 'fauxqs';

const [port, ...queues] = process.argv.slice(2);
const server = await startFauxqs({ port: Number(port), logger: false });
for (const queue of queues) server.createQueue(queue);
console.log('ready to take requests');
