import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { promisify } from 'node:util';
import { connect } from 'amqplib';
import { ErlangShell, EVAL_LINES } from './erlang-shell.js';

/** Where the shared server of the tests is. */
export function rabbitmqTestUrl(): URL {
  return new URL(process.env['KINETIS_TEST_RABBITMQ_URL'] || 'amqp://guest:guest@127.0.0.1:5672');
}

/** Runs rabbitmqctl and returns its output. */
export type Control = (...args: readonly string[]) => Promise<string>;

/**
 * `rabbitmqctl` of the shared server. That program ignores the URL of the tests: it reaches the local node, or the node
 * that KINETIS_TEST_RABBITMQ_NODE names. No command runs until that node is known to be the server behind the URL.
 */
export const rabbitmqctl: Control = async (...args) => {
  if (!verified.has(target())) await evalOnTestServer('ok');
  return (await run(...args)).stdout;
};

/** A virtual host of a test's own. */
export interface TestVhost {
  readonly name: string;
  readonly url: URL;
  /** Applies a policy to the queues whose names match the pattern. The pattern is also the name of the policy. */
  setPolicy(pattern: string, definition: object): Promise<void>;
  /** Removes it with all that is in it. */
  remove(): Promise<void>;
}

/** An empty virtual host on the shared server, open to the user of the tests. */
export async function newVhost(): Promise<TestVhost> {
  const name = `kinetis_test_${randomBytes(6).toString('hex')}`;
  const url = Object.assign(rabbitmqTestUrl(), { pathname: `/${name}` });
  const [vhost, user, all] = [name, decodeURIComponent(url.username) || 'guest', '.*'].map(binary);
  await evalOnTestServer(
    `ok = rabbit_vhost:add(${vhost}, ${user}), ` +
      `ok = rabbit_auth_backend_internal:set_permissions(${user}, ${vhost}, ${all}, ${all}, ${all}, ${user})`,
  );
  return {
    name,
    url,
    async setPolicy(pattern, definition) {
      const policy = JSON.stringify(definition);
      await rabbitmqctl('set_policy', '-p', name, '--apply-to', 'queues', pattern, pattern, policy);
    },
    remove: () => evalOnTestServer(`ok = rabbit_vhost:delete(${vhost}, ${user})`),
  };
}

/** The pairs of URL and node that were shown to be the same server. */
const verified = new Set<string>();

function target(): string {
  return `${rabbitmqTestUrl().href} ${testNode()}`;
}

function testNode(): string {
  return process.env['KINETIS_TEST_RABBITMQ_NODE'] ?? '';
}

/** Opens a connection with a random name to the URL, and evaluates the Erlang only on a node that has that connection. */
async function evalOnTestServer(expression: string): Promise<void> {
  const url = rabbitmqTestUrl();
  const name = `kinetis test probe ${randomBytes(12).toString('hex')}`;
  const probe = await connect(url.href, { clientProperties: { connection_name: name } });
  probe.on('error', () => undefined);
  const property = `{${binary('connection_name')}, longstr, ${binary(name)}}`;
  const matches =
    '[found || [{client_properties, P}] <- rabbit_networking:connection_info_all([client_properties]), ' +
    `is_list(P), lists:member(${property}, P)]`;
  const printed = await shell()
    .eval(`case ${matches} of [] -> other_server; _ -> ${expression}, same_server end`)
    .finally(() => probe.close().catch(() => undefined));
  if (printed === 'other_server') {
    throw new Error(
      `rabbitmqctl reaches ${testNode() || 'its default node'}, which is not the RabbitMQ at ${url.host}. Nothing was ` +
        'changed. Set KINETIS_TEST_RABBITMQ_NODE to the node behind KINETIS_TEST_RABBITMQ_URL, such as rabbit@host.',
    );
  }
  if (printed !== 'same_server') throw new Error(`RabbitMQ has rejected a command: ${printed}`);
  verified.add(target());
}

const shells = new Map<string, ErlangShell>();

function shell(): ErlangShell {
  if (!shells.get(target())?.isRunning) shells.set(target(), new ErlangShell(run('eval', EVAL_LINES)));
  return shells.get(target())!;
}

function run(...args: readonly string[]) {
  const node = testNode() === '' ? [] : ['-n', testNode()];
  const env = {
    // Each running rabbitmqctl takes a port, and by default there are only eleven.
    RABBITMQ_CTL_DIST_PORT_MAX: '35771',
    ...process.env,
    // RabbitMQ 4 reads no input without -noshell. One scheduler that does not spin takes a quarter less CPU time.
    RABBITMQ_CTL_ERL_ARGS: `-noshell +S 1 +sbwt none +sbwtdcpu none +sbwtdio none ${process.env['RABBITMQ_CTL_ERL_ARGS'] ?? ''}`,
  };
  return promisify(execFile)('rabbitmqctl', ['-q', ...node, ...args], { env });
}

/** An Erlang binary written as bytes, which needs no quoting. */
function binary(text: string): string {
  return `<<${Buffer.from(text).join(',')}>>`;
}
