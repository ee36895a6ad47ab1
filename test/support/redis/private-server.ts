import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { Redis } from 'ioredis';
import { waitFor } from '../eventually.js';
import { freePorts } from '../network/free-port.mjs';
import { temporaryFolder } from '../sql/sqlite-queue.js';

/** A private Redis with its own port and folder. It keeps its port across restarts. */
export class PrivateRedis {
  private child: ChildProcess | null = null;
  private readonly folder = temporaryFolder();

  constructor(
    readonly port: number,
    /** Options of redis-server, such as `--appendonly yes`. */
    private readonly options: readonly string[] = [],
  ) {}

  static async start(options: readonly string[] = []): Promise<PrivateRedis> {
    const [port = 0] = await freePorts(1);
    const redis = new PrivateRedis(port, options);
    try {
      await redis.start();
    } catch (error) {
      await redis.remove();
      throw error;
    }
    return redis;
  }

  get url(): string {
    return `redis://127.0.0.1:${this.port}`;
  }

  async start(): Promise<void> {
    const fixed = [
      '--port',
      String(this.port),
      '--bind',
      '127.0.0.1',
      '--dir',
      this.folder.path,
      '--save',
      '',
    ];
    const child = spawn('redis-server', [...fixed, ...this.options], { stdio: 'ignore' });
    await once(child, 'spawn').catch((cause: unknown) => {
      throw new Error('This test needs redis-server on the PATH.', { cause });
    });
    this.child = child;
    await waitFor('the private Redis to answer', async () => {
      const client = new Redis(this.port, { lazyConnect: true, retryStrategy: null });
      client.on('error', () => undefined);
      try {
        await client.connect();
        return true;
      } catch {
        return false;
      } finally {
        client.disconnect();
      }
    });
  }

  /** Ends it as a crash would. */
  async kill(): Promise<void> {
    const { child } = this;
    this.child = null;
    if (child === null || child.exitCode !== null || child.signalCode !== null) return;
    const ended = once(child, 'exit');
    child.kill('SIGKILL');
    await ended;
  }

  /** Freezes it. Connections stay open but get no response. */
  freeze(): void {
    this.child?.kill('SIGSTOP');
  }

  /** Resumes it after `freeze()`. */
  resume(): void {
    this.child?.kill('SIGCONT');
  }

  /** null while it does not run. */
  get pid(): number | null {
    return this.child?.pid ?? null;
  }

  async remove(): Promise<void> {
    await this.kill();
    this.folder.remove();
  }
}
