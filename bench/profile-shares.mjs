// Shows the share of CPU time for each package and library layer: npm run bench -- profile-shares <file or folder>
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import { columns } from './compare/report.mjs';

const USAGE = `Usage: npm run bench -- profile-shares <file or folder> [--functions]
  --functions   the functions that took most, instead of packages
Profiles are written by: KINETIS_BENCH_PROFILE=<folder> npm run bench -- <backend> --only=drain.c100 --peers=none --rounds=1`;

const LARGEST = 16;
const args = process.argv.slice(2);
const [path] = args.filter((arg) => !arg.startsWith('--'));
const byFunction = args.includes('--functions');

/** The package, library layer or part of Node that a function belongs to. */
function ownerOf({ functionName, url }) {
  if (functionName.startsWith('(')) return functionName;
  const dependency = /.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(url);
  if (dependency !== null) return dependency[1];
  const room = /dist\/lib\/(backends\/[^/]+|[^/]+)/.exec(url);
  if (room !== null) return `ours: ${room[1]}`;
  if (url.startsWith('node:')) return url.replace('node:internal/', 'node:').split('/')[0];
  return 'the measurement';
}

/** A built-in function has no file, so it counts for its caller. */
function ownersOf(nodes) {
  const owners = new Map();
  const name = (node, caller) => {
    const { url, functionName } = node.callFrame;
    const owner = url === '' && !functionName.startsWith('(') ? caller : ownerOf(node.callFrame);
    owners.set(node.id, byFunction ? `${functionName || '(anonymous)'}, ${owner}` : owner);
    for (const child of node.children ?? []) name(byId.get(child), owner);
  };
  const byId = new Map(nodes.map((node) => [node.id, node]));
  name(nodes[0], '');
  return owners;
}

function sharesOf(file) {
  const { nodes, samples, timeDeltas } = JSON.parse(readFileSync(file, 'utf8'));
  const owners = ownersOf(nodes);
  const micros = new Map();
  for (const [index, id] of samples.entries()) {
    const owner = owners.get(id);
    micros.set(owner, (micros.get(owner) ?? 0) + timeDeltas[index]);
  }
  const idle = [...micros.keys()].filter((owner) => owner.includes('(idle)'));
  const all = [...micros.values()].reduce((sum, value) => sum + value, 0);
  const idleMicros = idle.reduce((sum, owner) => sum + micros.get(owner), 0);
  for (const owner of idle) micros.delete(owner);
  const busy = all - idleMicros;
  const rows = [...micros].sort(([, one], [, other]) => other - one).slice(0, LARGEST);
  return {
    idle: idleMicros / all,
    rows: rows.map(([owner, value]) => [owner, `${((100 * value) / busy).toFixed(1)} %`]),
  };
}

if (path === undefined || args.includes('--help')) {
  console[args.includes('--help') ? 'log' : 'error'](USAGE);
  process.exit(args.includes('--help') ? 0 : 64);
}
const files = statSync(path).isDirectory()
  ? readdirSync(path)
      .filter((file) => file.endsWith('.cpuprofile'))
      .map((file) => join(path, file))
  : [path];
for (const file of files) {
  const { idle, rows } = sharesOf(file);
  console.log(`${basename(file)}: idle ${(100 * idle).toFixed(0)} %; of the rest`);
  console.log(columns(rows, 2));
}
