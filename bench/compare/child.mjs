// The process of one library. It runs the parent's commands on the driver that was opened last.
import { importPackagesFrom } from './baseline.mjs';
import { measurements } from './measurements.mjs';

const [driver, checkout] = process.argv.slice(2);
if (checkout !== undefined) importPackagesFrom(checkout);
const { open, commands = measurements } = await import(driver);
let library;

async function run(command, args) {
  if (command !== 'open') return commands[command](library, args);
  library = await open(args.where, args.options);
  return null;
}

process.on('message', ({ call, command, args }) => {
  run(command, args).then(
    (answer) => process.send({ call, answer }),
    (error) => process.send({ call, error: String(error?.stack ?? error) }),
  );
});
process.on('disconnect', () => process.exit());
process.send({ call: 'ready' });
