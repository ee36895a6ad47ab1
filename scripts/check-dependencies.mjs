// npm run check:dependencies: checks the licences in the lock file, and audits the run-time dependencies. --offline skips
// the audit. With KINETIS_AUDIT=require, an audit that cannot be run is a failure.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { report } from './count-results.mjs';
import { root, run } from './run.mjs';

/** These licences require only that their notice is kept. */
const ALLOWED = [
  'MIT',
  'ISC',
  'BSD-2-Clause',
  'BSD-3-Clause',
  'Apache-2.0',
  '0BSD',
  'BlueOak-1.0.0',
  'CC0-1.0',
  'Python-2.0',
];

/** Packages with other licences, and why they are acceptable. None of them is in the tarball. */
const UNUSUAL = {
  lightningcss: ['MPL-2.0', 'a dependency of vite, which only runs the tests'],
  'axe-core': ['MPL-2.0', 'it only checks the accessibility of the dashboard in the tests'],
};

/** Returns a package's licence, also from the older `licenses` field, or null. */
export function licenceOf(entry, manifest = {}) {
  const named = entry.license ?? manifest.license ?? manifest.licenses;
  if (Array.isArray(named)) return named.map(({ type }) => type).join(' OR ') || null;
  return named?.type ?? named ?? null;
}

/** Whether the allowed licences satisfy an SPDX expression with OR and AND. */
export function isAllowed(licence, allowed = ALLOWED) {
  if (licence === null) return false;
  const plain = licence.replaceAll(/[()]/g, ' ').trim();
  return plain
    .split(/\s+OR\s+/)
    .some((side) => side.split(/\s+AND\s+/).every((one) => allowed.includes(one.trim())));
}

/** Resolves a dependency of the package at `from` as Node does. Returns null if it is not installed. */
function placeOf(packages, from, name) {
  for (let folder = from; ;) {
    const place = `${folder === '' ? '' : `${folder}/`}node_modules/${name}`;
    if (packages[place] !== undefined) return place;
    if (folder === '') return null;
    const up = folder.lastIndexOf('/node_modules/');
    folder = up === -1 ? '' : folder.slice(0, up);
  }
}

/** Returns these packages with all their dependencies, and the names that are not in the lock file. */
export function closureOf(packages, names) {
  const places = new Set();
  const missing = names.filter((name) => placeOf(packages, '', name) === null);
  const pending = names.map((name) => placeOf(packages, '', name)).filter((place) => place !== null);
  while (pending.length > 0) {
    const place = pending.pop();
    if (places.has(place)) continue;
    places.add(place);
    const { dependencies = {}, optionalDependencies = {} } = packages[place];
    for (const name of Object.keys({ ...dependencies, ...optionalDependencies })) {
      const found = placeOf(packages, place, name);
      if (found !== null) pending.push(found);
    }
  }
  return { places: [...places].toSorted(), missing };
}

function nameOf(place) {
  return place.slice(place.lastIndexOf('node_modules/') + 'node_modules/'.length);
}

function manifestOf(place) {
  const file = join(root, place, 'package.json');
  return existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : {};
}

/** Returns a line for each package whose licence is not allowed. */
export function licenceProblems(packages, places, unusual = UNUSUAL) {
  return places.flatMap((place) => {
    const licence = licenceOf(packages[place], manifestOf(place));
    const [known] =
      unusual[nameOf(place)] ??
      unusual[nameOf(place).replace(/-(android|darwin|freebsd|linux|win32)-.*/, '')] ??
      [];
    return isAllowed(licence) || (licence !== null && licence === known)
      ? []
      : [`${nameOf(place)}: ${licence ?? 'no licence'}`];
  });
}

/** Interprets the output of `npm audit`. */
export function verdictOf({ code, output }) {
  let audit = {};
  try {
    audit = JSON.parse(output.slice(output.indexOf('{'), output.lastIndexOf('}') + 1));
  } catch {
    return { status: 'not checked', why: 'npm audit did not print a report' };
  }
  if (audit.metadata?.vulnerabilities === undefined) {
    return {
      status: 'not checked',
      why: `the registry does not support audits (${audit.message ?? audit.error?.summary ?? 'no reason given'})`,
    };
  }
  const { high = 0, critical = 0 } = audit.metadata.vulnerabilities;
  if (code === 0 && high + critical === 0)
    return { status: 'passed', why: `${audit.metadata.dependencies?.total ?? 'all'} packages` };
  return {
    status: 'failed',
    why: `${high} high, ${critical} critical: ${Object.keys(audit.vulnerabilities ?? {}).join(', ')}`,
  };
}

/** Runs the checks and returns how many passed, failed and could not be run. */
export async function checkDependencies({ isOffline = false } = {}) {
  const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const { packages } = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8'));
  const count = { passed: 0, failed: 0, 'not checked': 0 };
  const record = (status, what, why) => {
    count[status] += 1;
    console.log(
      `${{ passed: 'ok', failed: 'FAILED', 'not checked': 'NOT CHECKED' }[status].padEnd(12)}${what}: ${why}`,
    );
  };
  const licences = (what, places, unusual) => {
    const problems = licenceProblems(packages, places, unusual);
    record(
      problems.length === 0 ? 'passed' : 'failed',
      what,
      problems.join('; ') || `${places.length} packages`,
    );
  };
  const runtime = closureOf(packages, Object.keys(manifest.dependencies));
  const peers = closureOf(
    packages,
    Object.keys({ ...manifest.peerDependencies, ...manifest.peerDependenciesMeta }),
  );
  licences('licences of the run-time dependencies', runtime.places, {});
  licences('licences of the peers and their dependencies', peers.places);
  licences(
    'licences of everything in the lock file',
    Object.keys(packages).filter((place) => place !== ''),
  );
  for (const name of [...runtime.missing, ...peers.missing]) {
    record('not checked', `licence of ${name}`, 'it is not in the lock file');
  }
  for (const [name, [licence, why]] of Object.entries(UNUSUAL))
    console.log(`${'unusual'.padEnd(12)}${name}: ${licence}, ${why}`);
  const offline = { code: 1, output: '{"message":"--offline"}' };
  const audit = isOffline
    ? offline
    : await run('npm', ['audit', '--omit=dev', '--audit-level=high', '--json'], { capture: true });
  const { status, why } = verdictOf(audit);
  const counts = status === 'not checked' && process.env.KINETIS_AUDIT === 'require' ? 'failed' : status;
  record(counts, 'known vulnerabilities of the run-time dependencies (npm audit)', why);
  return count;
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  await report(() => checkDependencies({ isOffline: process.argv.includes('--offline') }));
}
