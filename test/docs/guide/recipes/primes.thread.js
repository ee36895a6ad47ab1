import { checkPrimeSync } from 'node:crypto';
import { parentPort } from 'node:worker_threads';

parentPort.on('message', (number) => parentPort.postMessage(checkPrimeSync(number)));
