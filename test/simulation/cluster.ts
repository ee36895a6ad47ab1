// Starts the workers and the clients, and replaces those that end, as a process manager does.
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import * as bullmq from '../../lib/bullmq.js';
import {
  connectQueue,
  JobFailedPermanently,
  JobHandler,
  JobSucceeded,
  KinetisQueueModule,
  OnJobEvent,
  Queue,
  QueueWorkers,
} from '../../lib/index.js';
import { clock, HOST, moveTo, Process, runIn } from './clock.js';
import { Handlers, SIGNALLED } from './handlers.js';
import { broken, GRACE_MS, type Ledger, SHUTDOWN_MS } from './ledger.js';
import { type Fault, STRANGER } from './plan.js';
import { argumentsIn, lacksMarks, OUTDATED_WORKER } from './secrets.js';
import type { Servers } from './servers.js';

const CHUNK = { size: 3, waitSeconds: 0.5 };
const SHOWN_LOGS = /^job\.(undo-failed|parked|lease-lost|settlement-(lost|unknown)|abandoned|given-back)$/;

class Member extends Process {
  /** Resolves with what the process has opened. */
  ready: Promise<any>;
  isRetired = false;

  constructor(
    name: string,
    readonly version: string,
  ) {
    super(name);
  }
}

export class Cluster {
  readonly handlers: Handlers;
  version = 'old';
  readonly #workers: Member[] = [];
  readonly #clients = new Map<string, Member>();

  constructor(
    private readonly ledger: Ledger,
    private readonly servers: Servers,
    private readonly usesBullMq: boolean,
  ) {
    this.handlers = new Handlers(ledger, (process, type, ms) => this.#hit(process, type, ms));
    servers.onProcessFault = (process, fault) => this.#apply(process, fault);
  }

  get workers() {
    return this.#workers.filter((worker) => worker.isAlive && !worker.isRetired);
  }

  client(name = 'ops') {
    const known = this.#clients.get(name);
    if (known?.isAlive && !known.isRetired) return known;
    const member = new Member(name, this.version);
    const connection = this.servers.connectionsOf(member);
    member.ready = moveTo(member).then(async () => {
      const bull = this.usesBullMq && new bullmq.Queue('bull', { connection }).on('error', () => undefined);
      const flowProducer = () => new bullmq.FlowProducer({ connection }).on('error', () => undefined);
      return Object.assign(await connectQueue(connection, { logger: this.#logger }), { bull, flowProducer });
    });
    this.#clients.set(name, member);
    return member;
  }

  startWorkers(count = this.ledger.settings.workers ?? 1, version = this.version) {
    for (let started = 0; started < count; started += 1) {
      const member = new Member(`worker${this.#workers.length + 1}`, version);
      member.ready = moveTo(member, 20 * started).then(() => this.#boot(member));
      this.#workers.push(member);
      const { outdatedMs } = this.ledger.settings;
      if (member.name === OUTDATED_WORKER && outdatedMs)
        runIn(member, outdatedMs, () => member.isRetired || this.#hit(member, 'stop'));
    }
  }

  /** The workers of another application on the same queues. They lack most classes, and no deploy replaces them. */
  startStrangers(count = this.ledger.settings.strangers ?? 0) {
    this.startWorkers(count, STRANGER);
  }

  /** A second deploy is a rollback. Producers have the new classes at once. */
  deploy(overlapSeconds = 0) {
    for (const worker of this.workers.filter(({ version }) => version !== STRANGER)) {
      worker.isRetired = true;
      runIn(worker, overlapSeconds * 1_000, () => this.#hit(worker, 'stop'));
    }
    this.version = this.version === 'old' ? 'new' : 'old';
    this.startWorkers();
    return this.version;
  }

  killAll() {
    for (const member of [...this.#workers, ...this.#clients.values()]) member.kill();
  }

  #hit(process: Member, type: string, ms?: number) {
    this.ledger.faults.push({ type, process, at: clock.now, ms: ms ?? 0 });
    this.#apply(process, { type, ms });
  }

  #apply(member: Member, { type, ms = 50 }: Fault) {
    if (type === 'freeze') return void (member.frozenUntil = clock.now + ms);
    if (type === 'kill') member.kill();
    else
      void member.ready
        .then((opened) => this.#stop(member, opened))
        .then(() => (this.ledger.note('has stopped'), this.#apply(member, { type: 'kill' })));
    if (!member.isRetired && this.#workers.includes(member))
      runIn(HOST, Math.min(ms, 2_000), () =>
        member.version === STRANGER ? this.startStrangers(1) : this.startWorkers(1),
      );
    member.isRetired = true;
  }

  /** With `signalsPrograms`, the platform signals every process, as PM2 and Heroku do. */
  #stop(member: Member, opened) {
    if (this.ledger.settings.signalsPrograms) member.hasLostPrograms = true;
    return opened.close();
  }

  async #boot(member: Member) {
    const { handlers, ledger } = this;
    const { usesNest, concurrency = 1, ownSlots, prefetch, crashAllowance } = ledger.settings;
    const isStranger = member.version === STRANGER;
    const connection = this.servers.connectionsOf(member);
    const handle = (job, delivery) => handlers.handle(member.version, job, delivery, application.queue);
    const handleChunk = (jobs, deliveries) =>
      handlers.handleChunk(member.version, jobs, deliveries, application.queue);
    const isUnmarked = lacksMarks(member, ledger.settings);
    if (isUnmarked) ledger.tag('unmarked-worker');
    const classes = isUnmarked ? handlers.unmarkedClasses : handlers.classes;
    const methods = Object.entries(classes[member.version]).map(([name, Class]) =>
      // A reserve claims no job in a queue that has a chunk handler.
      name === 'chunk' && ledger.settings.hasChunks
        ? [Class, handleChunk, { chunk: CHUNK }]
        : [Class, handle, {}],
    );
    const application = await (usesNest
      ? this.#withNest(connection, methods)
      : this.#withoutNest(connection, methods));
    await moveTo(member);
    const timeouts = {
      shutdownTimeoutSeconds: SHUTDOWN_MS / 1_000,
      timeoutGraceSeconds: 1,
      schemaGraceSeconds: GRACE_MS / 1_000,
    };
    const worker = await application.workers.start({
      name: member.name,
      queues: ledger.queues.map((name, index) => (ownSlots ? `${name}:${ownSlots[index]}` : name)),
      concurrency: ownSlots ? undefined : concurrency,
      prefetch,
      crashAllowance,
      ...timeouts,
    });
    void worker.ended.then(({ exitCode, reason }) => {
      if (exitCode > 1) ledger.report(broken`internal-error: A worker stopped, because ${reason}.`);
      if (!member.isRetired) this.#hit(member, 'kill');
    });
    const processor = (job, _token, signal) => handlers.process(job, signal);
    const bull =
      this.usesBullMq && !isStranger
        ? new bullmq.Worker('bull', processor, { connection, concurrency }).on('error', () => undefined)
        : undefined;
    return { close: () => Promise.all([application.close(), bull?.close()]) };
  }

  async #withoutNest(connections, methods) {
    const client = await connectQueue(connections, { logger: this.#logger });
    const onFailed = (_job, _error, { id }) => {
      this.#report({ id, event: 'onFailed' });
      return this.handlers.failed(id);
    };
    for (const [Class, handler, options] of methods) client.handle(Class, handler, { ...options, onFailed });
    return client;
  }

  /** Only a Nest application has middleware and listeners. It takes longer to start. */
  async #withNest(connections, methods) {
    class Provider {}
    class Root {}
    const { prototype } = Provider;
    prototype.use = (delivery, next) => this.handlers.middleware(delivery, next);
    prototype.listen = (event) =>
      this.#report({ id: event.id, event: event instanceof JobSucceeded ? 'onSucceeded' : 'onFailed' });
    OnJobEvent(JobSucceeded, JobFailedPermanently)(prototype, 'listen');
    for (const [Class, handler, options] of methods) {
      prototype[Class.name] = handler;
      JobHandler(Class, options)(prototype, Class.name);
    }
    Module({
      imports: [KinetisQueueModule.forRoot({ connections, middleware: [Provider] })],
      providers: [Provider],
    })(Root);
    const application = await NestFactory.createApplicationContext(Root, {
      logger: this.#logger,
      abortOnError: false,
    });
    return {
      queue: application.get(Queue),
      workers: application.get(QueueWorkers),
      close: () => application.close(),
    };
  }

  readonly #report = ({ id, event, step, error }) => {
    for (const job of clock.process.isAlive ? this.ledger.withId(id) : []) {
      job.reports.push({ at: clock.now, event, step });
      if (event === 'job.not-rebuilt' && clock.process.version === STRANGER)
        this.ledger.tag('postponed', job);
      if (error?.includes('encrypted with the key')) this.ledger.tag('missing-key', job);
      // A job that has lost its lease spends its attempt, whatever it throws.
      const isCounted = /^job\.(threw|step-threw|failed)$/.test(event) && error?.includes(SIGNALLED);
      if (isCounted && !job.reports.some((each) => each.event === 'job.lease-lost'))
        this.ledger.report(broken`wrong-attempt: The stop signal costs ${job} an attempt.`);
      if (event === 'job.undo-failed') this.ledger.tag('undo-failed', job);
      if (SHOWN_LOGS.test(event)) this.ledger.note(`logs ${event} for ${job}`);
    }
  };

  readonly #log = (entry) => {
    const [leak] = this.ledger.settings.encryptionKeys ? argumentsIn(entry) : [];
    if (leak) this.ledger.report(broken`secret-logged: The log entry ${entry.event} contains ${leak}.`);
    this.#report(entry);
  };

  readonly #logger = {
    log: this.#log,
    warn: (entry) => {
      if (String(entry.message ?? entry).includes('clear():')) clock.process.hasWarnedOfClear = true;
      this.#log(entry);
    },
    error: this.#log,
  };
}
