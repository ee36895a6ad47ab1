// Replays the files of docs/deploying on the tutorial's application, with the variables that the page gives them.
// It follows the Dockerfile's instructions in folders, runs the commands of the image, the manifests and the unit, requests each
// probe, runs a job, and stops each process with SIGTERM. `systemd-analyze verify` checks the unit.
// test/programs/platforms.test.ts runs PM2, and imitates Heroku by signalling every process.
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { parseEnv } from 'node:util';
import { parseAllDocuments } from 'yaml';
import { freePort } from '../../../test/support/network/free-port.mjs';
import { root } from '../../run.mjs';
import { withServers } from '../servers.mjs';
import { Container } from './container.mjs';
import { buildImage } from './image.mjs';
import { untilListening } from './listening.mjs';
import { withValues, writePageFile } from './project.mjs';
import { readPage } from './read-page.mjs';
import { Terminal } from './terminal.mjs';

const PAGE = 'operations/deploying.md';
const WEB_PORT = 3000;
const STARTED = /worker\.started|Nest application successfully started/;

const readDoc = (path) => readFile(join(root, 'docs', path), 'utf8');

function fileOn(page, path) {
  const file = readPage(page).find(({ verb, name }) => verb === 'write' && name === path);
  assert(file, `${PAGE} does not show the file ${path}`);
  return file;
}

/** Builds the image in `folder`, and checks that it has no secrets and no development tools. */
export async function buildShopImage(project, folder, dockerfile = join(root, 'docs/deploying/Dockerfile')) {
  await writePageFile(project, fileOn(await readDoc(PAGE), '.dockerignore'));
  const image = await buildImage(await readFile(dockerfile, 'utf8'), project, folder);
  for (const stage of await readdir(folder))
    assert(!existsSync(join(folder, stage, image.workdir, '.env')), `${stage} contains .env`);
  assert(!existsSync(join(image.cwd, 'node_modules/@nestjs/cli')), 'The image has development dependencies');
  return image;
}

/** Runs the image's processes on one empty database. Each port that the image exposes is mapped to a free one. */
class Platform {
  #databaseUrl;
  #ports;
  #processes = [];

  constructor({ image, page, databaseUrl, ports }) {
    this.image = image;
    this.page = page;
    this.#databaseUrl = databaseUrl;
    this.#ports = ports;
  }

  /** Points the text of an env file at the test database. */
  localized(variables) {
    return withValues(variables, { DATABASE_URL: this.#databaseUrl });
  }

  /** Starts a container. `variables` is the text of an env file. */
  container(words, variables) {
    const mapped = words.map((word) => word.replace(/(?<=-port=)\d+/, (port) => this.#hostPort(port)));
    const env = { ...this.image.env, ...this.#environment(variables) };
    return this.#own(new Container(mapped, { cwd: this.image.cwd, env }));
  }

  /** Starts an ordinary process in the image's files, without the image's variables. */
  service(command, variables) {
    return this.#own(
      new Terminal(`exec ${command}`, { cwd: this.image.cwd, env: this.#environment(variables) }),
    );
  }

  async request(port, path, init) {
    await untilListening(this.#hostPort(port));
    const response = await fetch(`http://127.0.0.1:${this.#hostPort(port)}${path}`, init);
    const body = await response.text();
    assert(response.ok, `${path} on port ${port} returned ${response.status}: ${body}`);
    return body;
  }

  register() {
    const body = new URLSearchParams({ email: 'ada@example.com' });
    return this.request(WEB_PORT, '/registrations', { method: 'POST', body });
  }

  async close() {
    for (const each of this.#processes) await each.kill();
  }

  #own(started) {
    this.#processes.push(started);
    return started;
  }

  #hostPort(port) {
    assert(this.#ports.has(Number(port)), `The image does not expose port ${port}`);
    return this.#ports.get(Number(port));
  }

  #environment(variables) {
    const PATH = `${dirname(process.execPath)}:/usr/bin:/bin`;
    return { PATH, PORT: this.#hostPort(WEB_PORT), ...parseEnv(this.localized(variables)) };
  }
}

export const started = (running) => running.until('it to start', (output) => STARTED.test(output));
const mailSent = (worker) => worker.until('a mail', (output) => output.includes('Mail to ada@example.com'));

/** Sends SIGTERM, and expects exit code 0 before the platform would send SIGKILL. */
function stop(running, graceSeconds) {
  running.terminate();
  return running.expectExit(0, Number(graceSeconds));
}

async function replayDocker(platform) {
  const lines = [...platform.page.matchAll(/^docker run (.*)--env-file (\S+) shop(.*)$/gm)];
  assert.equal(lines.length, 3, 'Expected docker run for the migration, the worker and the web application');
  const run = ([, flags, envFile, command]) => ({
    container: platform.container(
      command === '' ? platform.image.command : command.trim().split(' '),
      fileOn(platform.page, envFile).text,
    ),
    graceSeconds: /--stop-timeout (\d+)/.exec(flags)?.[1] ?? 10,
  });
  await run(lines[0]).container.expectExit(0);
  const [worker, web] = lines.slice(1).map(run);
  await started(web.container);
  await platform.register();
  await mailSent(worker.container);
  for (const { container, graceSeconds } of [worker, web]) await stop(container, graceSeconds);
}

/** Returns a function that finds the `spec` of a manifest. */
async function readManifests() {
  const files = await readdir(join(root, 'docs/deploying/kubernetes'));
  const texts = await Promise.all(files.map((file) => readDoc(`deploying/kubernetes/${file}`)));
  const documents = texts.flatMap((text) => parseAllDocuments(text));
  assert.deepEqual(
    documents.flatMap(({ errors }) => errors),
    [],
  );
  const manifests = documents.map((document) => document.toJS());
  return (kind, name) => {
    const found = manifests.find((each) => each.kind === kind && (!name || each.metadata.name === name));
    assert(found, `No manifest defines the ${kind} ${name ?? ''}`);
    return found.spec;
  };
}

function secretOn(page, name) {
  const found = new RegExp(
    `^kubectl create secret generic ${name} --from-(env-file|literal)=(\\S+)$`,
    'm',
  ).exec(page);
  assert(found, `${PAGE} does not create the Secret ${name}`);
  return found[1] === 'literal' ? found[2] : fileOn(page, found[2]).text;
}

const containerOf = (workload) => workload.template.spec.containers[0];
const portOf = (workload, port) =>
  containerOf(workload).ports.find(({ name }) => name === port)?.containerPort ?? port;

function startPod(platform, workload) {
  const { command, args = [], envFrom } = containerOf(workload);
  const secrets = envFrom.map(({ secretRef }) => secretOn(platform.page, secretRef.name));
  return platform.container([...command, ...args], secrets.join('\n'));
}

async function rollOut(platform, deployment) {
  assert.deepEqual(deployment.selector.matchLabels, deployment.template.metadata.labels);
  const pod = startPod(platform, deployment);
  await started(pod);
  return pod;
}

async function probeAndStop(platform, deployment, pod) {
  const { startupProbe, livenessProbe, readinessProbe } = containerOf(deployment);
  for (const { httpGet } of [startupProbe, livenessProbe, readinessProbe].filter(Boolean))
    await platform.request(portOf(deployment, httpGet.port), httpGet.path);
  await stop(pod, deployment.template.spec.terminationGracePeriodSeconds ?? 30);
}

/** Requests the autoscaler's URL from the pod and port to which its Service leads. */
async function readDemand(platform, specOf, web) {
  const [{ metadata, authenticationRef }] = specOf('ScaledObject').triggers;
  const { url, valueLocation, authMode } = metadata;
  const [{ parameter, name, key }] = specOf('TriggerAuthentication', authenticationRef.name).secretTargetRef;
  assert.deepEqual([authMode, parameter], ['bearer', 'token']);
  const token = parseEnv(platform.localized(secretOn(platform.page, name)))[key];
  const { hostname, port, pathname } = new URL(url);
  const service = specOf('Service', hostname.split('.')[0]);
  assert.deepEqual(service.selector, web.template.metadata.labels);
  const route = service.ports.find((each) => each.port === Number(port));
  assert(route, `The Service has no port ${port}`);
  const request = (headers) => platform.request(portOf(web, route.targetPort), pathname, { headers });
  await assert.rejects(request({}), /returned 403/);
  return JSON.parse(await request({ authorization: `Bearer ${token}` }))[valueLocation];
}

async function replayKubernetes(platform) {
  const specOf = await readManifests();
  const migration = specOf('Job');
  const web = specOf('Deployment', 'shop-web');
  const worker = specOf('Deployment', specOf('ScaledObject').scaleTargetRef.name);
  const images = new Set([migration, web, worker].map((workload) => containerOf(workload).image));
  assert.equal(images.size, 1, 'The manifests name different images');

  await startPod(platform, migration).expectExit(0);
  const webPod = await rollOut(platform, web);
  await platform.register();
  assert.equal(await readDemand(platform, specOf, web), 1, 'The autoscaler must see the waiting job');
  const workerPod = await rollOut(platform, worker);
  await mailSent(workerPod);
  await probeAndStop(platform, worker, workerPod);
  await probeAndStop(platform, web, webPod);
}

async function replaySystemd(platform) {
  const text = await readDoc('deploying/shop-worker@.service');
  const unit = Object.fromEntries([...text.matchAll(/^(\w+)=(.*)$/gm)].map((match) => match.slice(1)));
  const variables = fileOn(platform.page, unit.EnvironmentFile).text;
  const envFile = join(platform.image.root, 'queue.env');
  await writeFile(envFile, platform.localized(variables));
  const [migrate] = /npx kinetis-queue migrate --env-file=[^`\s]+/.exec(platform.page);
  await platform.service(migrate.replace(unit.EnvironmentFile, envFile), '').expectExit(0);

  const command = unit.ExecStart.replace('/usr/bin/node', 'node').replace('%H', 'host').replace('%i', '1');
  const worker = platform.service(command, variables);
  await started(platform.service('node dist/main', variables));
  await platform.register();
  await mailSent(worker);
  await stop(worker, unit.TimeoutStopSec);
  await platform
    .service(`${command} --unknown-flag`, variables)
    .expectExit(Number(unit.RestartPreventExitStatus));
}

export const PLATFORMS = { Docker: replayDocker, Kubernetes: replayKubernetes, systemd: replaySystemd };

/** Calls `replay`, such as one of `PLATFORMS`, with a platform for the image, and stops its processes afterwards. */
export async function deploy(replay, image) {
  const page = await readDoc(PAGE);
  const ports = new Map();
  for (const port of image.ports) ports.set(port, String(await freePort()));
  await withServers(['postgres'], async ([{ env }]) => {
    const platform = new Platform({ image, page, databaseUrl: env.DB_URL, ports });
    try {
      await replay(platform);
    } finally {
      await platform.close();
    }
  });
}
