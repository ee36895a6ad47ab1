import { readFileSync } from 'node:fs';
import { assert, describe, expect, test } from 'vitest';
import { parseAllDocuments } from 'yaml';
import { findCommand } from '../../../lib/cli/run-command.js';
import { readFlags } from '../../../lib/module/configuration/flags.js';
import { WORKER_OPTIONS } from '../../../lib/module/configuration/worker-options.js';
import { filesIn } from '../pages.js';

const documents = filesIn('docs/deploying/kubernetes', '.yaml').flatMap((path) =>
  parseAllDocuments(readFileSync(path, 'utf8')),
);
const manifests = documents.map((document) => document.toJS());

function specOf(kind: string, name?: string) {
  const found = manifests.find((each) => each.kind === kind && (!name || each.metadata.name === name));
  assert(found, `No manifest defines the ${kind} ${name ?? ''}`);
  return found.spec;
}

const worker = specOf('Deployment', 'shop-worker');
const web = specOf('Deployment', 'shop-web');
const migrate = specOf('Job');

test('the manifests are valid YAML', () => {
  expect(documents.flatMap(({ errors }) => errors)).toEqual([]);
});

describe('the manifest of the worker', () => {
  const [container] = worker.template.spec.containers;
  const { given } = readFlags(WORKER_OPTIONS, container.args);

  test('has flags that a worker takes', () => {
    expect(container.command).toEqual(['node', 'dist/worker']);
    expect(given).toMatchObject({ queues: ['mail', 'default'], concurrency: 10, healthPort: 8080 });
  });

  test('gives a stop 10 s more than the shutdown timeout', () => {
    const timeout = given.shutdownTimeoutSeconds ?? WORKER_OPTIONS.shutdownTimeoutSeconds.default;
    expect(worker.template.spec.terminationGracePeriodSeconds).toBe(Number(timeout) + 10);
  });

  test('probes the paths of the health server on its port', () => {
    expect(container).toMatchObject({
      ports: [{ name: 'health', containerPort: given.healthPort }],
      startupProbe: { httpGet: { path: '/live', port: 'health' } },
      livenessProbe: { httpGet: { path: '/live', port: 'health' } },
      readinessProbe: { httpGet: { path: '/ready', port: 'health' } },
    });
  });
});

test('KEDA scales the worker, and reaches the web application through a Service', () => {
  const { scaleTargetRef, triggers } = specOf('ScaledObject');
  expect(specOf('Deployment', scaleTargetRef.name)).toBe(worker);
  const { hostname, port } = new URL(triggers[0].metadata.url);
  expect(specOf('Service', hostname.split('.')[0])).toEqual({
    selector: web.template.metadata.labels,
    ports: [{ port: Number(port), targetPort: web.template.spec.containers[0].ports[0].name }],
  });
});

test('the migration is a command of the package, started once', () => {
  const [file, ...args] = migrate.template.spec.containers[0].command;
  const { bin } = JSON.parse(readFileSync('package.json', 'utf8')) as { bin: Record<string, string> };
  expect(Object.keys(bin).map((each) => `node_modules/.bin/${each}`)).toContain(file);
  expect(findCommand(args)).toMatchObject({ name: 'migrate' });
  expect(migrate.template.spec.restartPolicy).toBe('Never');
});

test('what a Deployment selects is what its template is labelled with', () => {
  for (const { template, selector } of [worker, web])
    expect(template.metadata.labels).toEqual(selector.matchLabels);
});

test('all manifests run one image, and begin a process without a shell', () => {
  const containers = [worker, web, migrate].flatMap(({ template }) => template.spec.containers);
  expect(new Set(containers.map(({ image }) => image)).size).toBe(1);
  for (const { command } of containers) expect(command[0]).not.toMatch(/sh$|npm|npx/);
});
