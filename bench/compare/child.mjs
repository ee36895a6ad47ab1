// The child process of one library. It opens the driver, runs the parent's commands and returns the measurements.
import { measurements } from './measurements.mjs';

const { driver, where, options } = JSON.parse(process.argv[2]);
const { open, how } = await import(driver);
const library = await open(where, options);

async function measure({ call, command, args }) {
  try {
    process.send({ call, answer: await measurements[command](library, args) });
  } catch (error) {
    process.send({ call, error: String(error?.stack ?? error) });
  }
}

process.on('message', (message) => void measure(message));
process.on('disconnect', () => process.exit());
process.send({ call: 'ready', answer: how });
