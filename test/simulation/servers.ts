// The queue's server and the state store, which are memory backends, and the faulty network between them and each process.
import { crc32 } from 'node:zlib';
import {
  ConnectionFailed,
  memory,
  OutcomeUnknown,
  ServerRefused,
  UnserializableJobException,
} from '../../lib/index.js';
import { failedSettlement, failedWrite } from '../../lib/contract/index.js';
import { Random } from '../support/random.js';
import { clock, EPOCH, HOST, moveTo, type Process, runIn } from './clock.js';
import { findErased } from './erasure.js';
import { LazyJobs } from './lazy-jobs.js';
import { broken, type Job, type Ledger } from './ledger.js';
import type { Fault } from './plan.js';
import { encryptionOf, leakIn } from './secrets.js';

/** Like RabbitMQ's quorum queues, but with leases. */
const BROKER = Object.fromEntries(
  'unique browse pause listQueues fencedSettlement atomicFollowUps atomicPushMany stateStore groups'
    .split(' ')
    .map((name) => [name, false]),
);
const NOT_ON_BROKER =
  /^(findByKey|(list|scan|remove)Jobs|(find|remove|promote|reschedule)Job|limitControls)$/;
/** These report an error once for each entry. Other methods throw it. */
const OUTCOMES = { store: failedWrite, write: failedWrite, settle: failedSettlement };
/** The methods of a backend's `outcomes`, and the names of their requests. */
const OUTCOME_REQUESTS = {
  checkPermissions: 'checkPermissions',
  find: 'findOutcomes',
  stillWait: 'findWaiting',
  list: 'listOutcomes',
  oldest: 'listOldestOutcomes',
  count: 'countOutcomes',
  remove: 'removeOutcomes',
};
const POLLS = /^(reserve|waitForWork|claimDue|connect|checkPermissions)$/;
const READS = /^(read|lookUp|list|find|count|queues|scans|failedQueues)/;
const ENVELOPE = /"id":"(\w{32})"[^{}]*"args":\{"data":(\{[^}]*\})/g;
const RECORD = /"kind":"([^"]+)","name":"([^"]+)"/g;

const textOf = (value: unknown) => JSON.stringify(value)?.replaceAll('\\', '') ?? '';

export class Servers {
  /** The kind and name of every record that may have been written. */
  readonly #records = new Map<string, string[]>();
  /** In how many days each record was last to be due and to expire, which a read does not show. */
  readonly #lifetimes = new Map<string, string>();
  readonly #messages = new Set<string>();
  readonly #armed = new Set<Fault & { process: Process; until: number }>();
  readonly #random: Random;
  readonly #draws = new Map<string, Random>();
  readonly #queue;
  readonly #state;
  readonly #lazyJobs: LazyJobs;
  /** The requests since the last change. A repetition of one is a poll or a renewal. */
  readonly #unchanged = new Set<string>();
  #requests = 0;
  /** Kills, freezes or stops a process. */
  onProcessFault: (process: Process, fault: Fault) => void;
  /** The jobs of a drill are not in the ledger, and nobody observes them. */
  onChange?: (request: string, isToQueue: boolean) => unknown;

  constructor(
    private readonly ledger: Ledger,
    seed: number,
    private readonly showsCalls: boolean,
  ) {
    const { profile = 'one-server', leaseSeconds, history, failedJobs, limits, strangers } = ledger.settings;
    const create = (options) => memory(options)({ warn() {} });
    this.#random = new Random(~seed);
    const options = {
      leaseSeconds,
      history,
      failedJobs,
      monitoring: strangers > 0,
      stateStore: profile === 'one-server' || 'state',
      ...ledger.settings.backendOptions,
    };
    const limited = create({ ...options, limits: limits && { default: limits } });
    // A broker leaves its limits to the workers.
    this.#queue = ledger.isBroker
      ? Object.assign(create(options), { featureOptions: limited.featureOptions })
      : limited;
    this.#state = profile === 'one-server' ? undefined : create({});
    this.#lazyJobs = new LazyJobs(ledger, this.#queue);
    if (profile === 'broker')
      this.#queue.capabilities = {
        ...this.#queue.capabilities,
        ...BROKER,
        failedJobs: ledger.keepsFailedJobs ? 'scan' : 'no',
      };
    // Only on a durable backend do processes tell each other their names, classes and schedules.
    for (const backend of ledger.settings.isDurable ? [this.#queue, this.#state ?? this.#queue] : [])
      backend.capabilities = { ...backend.capabilities, durable: true };
  }

  /** `other` has its own queues, and shares the state store. The host reaches the servers without the network. */
  connectionsOf(process: Process) {
    const encryption = encryptionOf(process, this.ledger.settings);
    const connect = (backend) => () => ({
      ...this.#remote(process, 'queue', backend),
      featureOptions: { ...backend.featureOptions, encryption },
      stateStore: () => this.#remote(process, 'store', backend.stateStore()),
      close: async () => undefined,
      ...(backend === this.#queue && process !== HOST && { onPruned: (process.onPruned ??= new Set()) }),
    });
    return {
      default: connect(this.#queue),
      ...(this.#state && { state: connect(this.#state) }),
      other: memory({ stateStore: this.#state ? 'state' : 'default', encryption }),
    };
  }

  arm(process: Process, faults: Fault[] = []) {
    for (const fault of faults)
      this.#armed.add({ ...fault, process, until: clock.now + (fault.forMs ?? 5_000) });
  }

  async storedRecords() {
    const store = (this.#state ?? this.#queue).stateStore();
    const reads = [...this.#records.values()].map(async ([kind, name]) => ({
      kind,
      lifetime: this.#lifetimes.get(kind + name),
      ...(await store.read(kind, [name])).records[0],
    }));
    const records = (await Promise.all(reads)).filter(({ name }) => name !== undefined);
    return [...records, ...(await this.#lazyJobs.storedOutcomes())];
  }

  /** With a request, it searches only if that request has a marker. */
  findErased(request?: string) {
    return findErased(this.ledger, () => this.#dump(), request);
  }

  /** One line for each record, outcome, message and failed job. */
  async #dump() {
    const all = { limit: 1e6 };
    const scans = await (this.#state ?? this.#queue).stateStore().scans();
    const [pages, outcomes, failed, messages] = await Promise.all([
      Promise.all(scans.map((scan) => scan(all))),
      this.#lazyJobs.storedOutcomes(),
      this.#queue.listFailed(all),
      Array.fromAsync(this.#queue.scanJobs(null).pages()),
    ]);
    return [pages.map(({ records }) => records), outcomes, failed.jobs, messages].flat(2).map(textOf);
  }

  /** Makes each page of a scan a request. */
  #remoteScans(process: Process, server: string, target, remote) {
    const request = (name: string, place: string, read: () => Promise<any>) =>
      this.#call(process, server, { [name]: read }, name, [place]);
    const { scans } = remote;
    if (scans)
      remote.scans = async () =>
        (await scans()).map(
          (scan, index) => (page) =>
            request('listScannedRecords', `${index} ${page.cursor}`, () => scan(page)),
        );
    if (!remote.scanJobs) return;
    remote.scanJobs = (queues) => {
      const scan = target.scanJobs(queues);
      let count = 0;
      return {
        async *pages() {
          const pages = scan.pages();
          const next = () => request('listScannedJobs', String((count += 1)), () => pages.next());
          for (let page = await next(); !page.done; page = await next()) yield page.value;
        },
      };
    };
  }

  #remote(process: Process, server: string, target) {
    const remote = { ...target };
    for (const method of Object.getOwnPropertyNames(Object.getPrototypeOf(target))) {
      if (method === 'constructor' || (target.capabilities?.browse === false && NOT_ON_BROKER.test(method)))
        continue;
      const isRequest = process !== HOST && target[method].constructor.name === 'AsyncFunction';
      remote[method] = (...args) =>
        isRequest ? this.#call(process, server, target, method, args) : target[method](...args);
    }
    if (process !== HOST) this.#remoteScans(process, server, target, remote);
    if (target.outcomes && process !== HOST) {
      const requests = Object.entries(OUTCOME_REQUESTS).map(([method, name]) => {
        const owner = { [name]: (...args) => target.outcomes[method](...args) };
        return [method, (...args) => this.#call(process, server, owner, name, args)];
      });
      remote.outcomes = Object.fromEntries(requests);
    }
    if (remote.scanJobs && process !== HOST) {
      remote.scanJobs = (queues) => {
        const scan = target.scanJobs(queues);
        const owner = { listScanned: () => Array.fromAsync(scan.pages()) };
        const request = () => this.#call(process, server, owner, 'listScanned', []);
        return {
          async *pages() {
            yield* await request();
          },
        };
      };
    }
    if (remote.limitControls && process !== HOST) {
      const controls = target.limitControls();
      const requestsOf = (owner) =>
        Object.fromEntries(
          Object.keys(owner).map((method) => [
            method,
            (...args) => this.#call(process, server, owner, method, args),
          ]),
        );
      // `lastOverride()` sends no request.
      const { lastOverride, interventions } = controls;
      remote.limitControls = () => ({
        ...requestsOf(controls),
        interventions: requestsOf(interventions),
        lastOverride,
      });
    }
    return remote;
  }

  async #call(process: Process, server: string, target, method: string, args: any[]) {
    const { ledger } = this;
    // The promise callbacks of a process still run in the turn in which it is killed.
    if (!process.isAlive) await moveTo(process);
    this.#findLeak(`A request ${method}()`, args);
    const isWrite = !POLLS.test(method) && !READS.test(method);
    const settlements = settlementsIn(method, args[0]);
    const isAck = settlements.length > 0 && settlements.every(({ operation }) => operation === 'ack');
    const request = POLLS.test(method) ? '' : textOf(args);
    const jobs = request === '' || !this.onChange ? [] : this.#jobsIn(request);
    for (const job of jobs) job.touch(process);
    const moments = [
      isWrite && 'write',
      process.name === 'ops' && 'action',
      settlements.some((each) => each.operation !== 'extend') && 'settlement',
    ];
    const holdMs = Math.max(
      0,
      ...jobs.flatMap((job) => moments.map((moment) => moment && ledger.onMoment(job, moment))),
    );
    const isTurn = isWrite && request.includes(':collector:');
    const subjects = isTurn ? [...jobs, 'a collector'] : jobs;
    const number = (this.#requests += 1);
    const hit = ledger.hits?.[number];
    const call = this.#armed.size > 0 || holdMs > 0 || hit ? describe(method, args, subjects) : '';
    const action = isAck ? 'ack' : args[0]?.store ? 'store' : method;
    const list = ledger.hits && this.#lister(process, number, action, isWrite);
    if (list && request !== '' && this.#isNew(`${process.name} ${method}${request}`, isWrite, settlements))
      list(describe(method, args, subjects), request);
    if (hit?.forMs) this.arm(process, [{ ...hit, rate: 1, server }]);
    const fault =
      hit ??
      this.#faultFor(process, server, action, isWrite, call) ??
      (holdMs > 0 ? { type: 'slow', ms: holdMs } : undefined);
    const { type, ms = 50 } = fault ?? {};
    if (fault) this.#noteFault(process, fault, call, jobs);
    if (isTurn) ledger.tag('collector');
    // A process can be hit before or after its request leaves, and a call can be slow in either direction.
    const isEarly = fault && (fault.isEarly ?? (holdMs > 0 || this.#random.chance(0.5)));
    if (['kill', 'freeze', 'stop'].includes(type)) {
      this.onProcessFault(process, fault);
      if (isEarly) await moveTo(process);
    }
    const apply = async () => {
      // A broker can deliver a message again after its ack, or store it twice.
      if (type === 'duplicate' && isAck)
        return (ledger.tag('copy', ...jobs), args[0].map(() => ({ status: 'applied' })));
      const waiting = method === 'clear' ? await this.#waitingJobs() : [];
      const failed = method === 'settle' && ledger.isBroker ? await this.#failedBodies() : [];
      const send = () => target[method](...args);
      const reply = await (isWrite ? this.#lazyJobs.watch(method, args, jobs, send) : send());
      this.#findLeak(`The reply to ${method}()`, reply);
      if (list && request === '' && (reply?.records ?? reply)?.length > 0)
        list(`${method}()`, textOf(reply), true);
      const kept = failed.length > 0 ? await this.#failedBodies() : [];
      for (const body of failed.filter((each) => !kept.includes(each)))
        for (const listener of process.onPruned) runIn(process, 1, () => listener(Buffer.from(body)));
      // Exception: after its warning of an outage, clear() removes jobs without their records.
      const removed = method === 'removeJob' && reply && process.hasWarnedOfClear ? jobs : [];
      for (const job of [...removed, ...waiting.flatMap(({ id }) => ledger.withId(id))]) {
        ledger.tag('purged', job);
        job.purgedBy = process;
      }
      if (type === 'duplicate') this.#watch(process, method, args, await target.store(args[0]));
      this.#watch(process, method, args, reply);
      if (isWrite && ledger.hits) this.#noteLifetimes(args[0]?.writes ?? args[0]);
      if (isWrite) this.onChange?.(request, server === 'queue');
      if (isWrite) void this.findErased(request);
      // The lease of a lazy job is its claim.
      const claimed = method === 'reserve' ? reply.filter(({ hasLeaseClaim }) => hasLeaseClaim) : [];
      if (claimed.length > 0) this.onChange?.(claimed.map(({ receipt }) => receipt.entry.id).join(), false);
      return reply;
    };
    await moveTo(HOST, this.#lag(process) + (type === 'slow' && isEarly ? ms : 0));
    const error = this.#errorOf(type);
    if (type === 'late-request') runIn(HOST, ms, apply);
    const reply = !error || type === 'lose-reply' ? await apply() : undefined;
    await moveTo(process, this.#lag(process) + (type === 'slow' && !isEarly ? ms : 0));
    if (!error) return reply;
    if (method === 'commit') return type === 'reject' ? { status: 'refused', error } : failedWrite(error);
    if (!(method in OUTCOMES)) throw error;
    return args[0].map(() => (type === 'reject' ? { status: 'refused', error } : OUTCOMES[method](error)));
  }

  /** Returns a function that lists a request for the sweep. Only its reply shows whether a poll is worth that. */
  #lister(process: Process, number: number, action: string, isWrite: boolean) {
    const { requests, phase, isBroker } = this.ledger;
    const [at, followsCode, firing] = [clock.now, process.hasRunCode, process.firings.at(-1)];
    const mayRepeat = isBroker && (action === 'store' || action === 'ack');
    if (isWrite) process.hasRunCode = false;
    const facts = { number, process, at, phase, action, isWrite, mayRepeat, followsCode, firing };
    return (call: string, text: string, isFetch = false) => requests.push({ ...facts, call, text, isFetch });
  }

  #noteLifetimes(writes: unknown) {
    const daysOf = (time) => time && Math.round((time.inMs ?? time.at - Date.now()) / 86_400_000);
    for (const { kind, name, put } of [writes].flat().filter((each) => each?.put))
      this.#lifetimes.set(kind + name, [put.due, put.expires].map(daysOf).join());
  }

  #isNew(request: string, isWrite: boolean, settlements: { operation: string }[]) {
    if (this.#unchanged.has(request)) return false;
    if (isWrite && settlements[0]?.operation !== 'extend') this.#unchanged.clear();
    return this.#unchanged.add(request);
  }

  #findLeak(title: string, value: unknown) {
    const leak = this.ledger.settings.encryptionKeys && leakIn(textOf(value));
    if (leak) this.ledger.report(broken`secret-stored: ${title} contains ${leak}.`);
  }

  async #failedBodies() {
    return (await this.#queue.listFailed({ limit: 500 })).jobs.map(({ body }) => body);
  }

  async #waitingJobs() {
    const pages = ['ready', 'delayed'].map((state) =>
      this.#queue.listJobs({ queue: 'default', state, limit: 500 }),
    );
    return (await Promise.all(pages)).flatMap(({ jobs }) => jobs);
  }

  #errorOf(type?: string) {
    if (type === 'reject') return new UnserializableJobException('The server rejects this job.');
    if (type === 'refuse')
      return new (this.#random.pick([ConnectionFailed, ServerRefused]))('The server is unavailable.');
    return /^l\w+-re/.test(type) ? new OutcomeUnknown('The server did not respond.') : undefined;
  }

  #lag({ name }: Process) {
    const { jitterMs = 0, workerLagMs = 1, distant = 'worker' } = this.ledger.settings;
    return (name.startsWith(distant) ? workerLagMs : 1) + (jitterMs && this.#random.integer(0, jitterMs));
  }

  #faultFor(process: Process, server: string, method: string, isWrite: boolean, call: string) {
    for (const fault of this.#armed) {
      if (fault.until < clock.now || this.ledger.phase !== 'faults') this.#armed.delete(fault);
      else if ((fault.onlyWrites && !isWrite) || (fault.type === 'reject' && method !== 'store')) continue;
      else if (fault.onlyReserves && method !== 'reserve') continue;
      else if (fault.onlyReads && !READS.test(method)) continue;
      else if (fault.type === 'duplicate' && (this.#queue.capabilities.unique || !/store|ack/.test(method)))
        continue;
      else if (fault.rate) {
        // One server cannot fail by halves.
        const isHit = !this.#state || (fault.server ?? server) === server;
        const place = `${process.name.replace(/\d+/, '')} ${call}`;
        const isAimed = !fault.calls || (place.match(fault.calls) && call.includes(' of '));
        if (isHit && isAimed && this.#draw(`${fault.type} ${place}`) < fault.rate) return fault;
      } else if (fault.process === process && method !== 'waitForWork' && !(fault.skip-- > 0)) {
        this.#armed.delete(fault);
        return fault;
      }
    }
    return undefined;
  }

  /** Each kind of call has its own random numbers, so that a shrunk plan keeps the faults of its remaining jobs. */
  #draw(kind: string) {
    if (!this.#draws.has(kind)) this.#draws.set(kind, new Random(crc32(kind, this.#random.seed >>> 0)));
    return this.#draws.get(kind).next();
  }

  #noteFault(process: Process, { type, ms = 50, rate }: Fault, call: string, jobs: Job[]) {
    const isTimed = ['slow', 'freeze', 'late-request'].includes(type);
    // After an error, a process waits for up to a second before it tries again.
    this.ledger.faults.push({
      type,
      process,
      at: clock.now,
      ms: (isTimed ? ms : 0) + (/slow|freeze/.test(type) ? 0 : 1_000),
    });
    this.ledger.tag(type, ...jobs);
    if (!rate || jobs.length > 0) this.ledger.note(`FAULT ${type}${isTimed ? ` (${ms} ms)` : ''} at ${call}`);
  }

  /** A job's id is known from its first request on, so that faults can hit it before its push has returned. */
  #jobsIn(text: string) {
    for (const [, id, data] of text.matchAll(ENVELOPE)) this.ledger.job(id, JSON.parse(data));
    for (const [match, ...key] of text.matchAll(RECORD)) this.#records.set(match, key);
    return this.ledger.jobs.filter(({ id }) => text.includes(id));
  }

  #watch(process: Process, method: string, args: any[], reply) {
    const { ledger } = this;
    const jobIn = ({ body }) => {
      const envelope = JSON.parse(body);
      const job = ledger.job(envelope.id, envelope.args.data);
      if (envelope.track?.lazy) ledger.tag('lazy', job);
      if (job.isBullMq) {
        job.shownId = JSON.parse(envelope.metadata.bullmq).id ?? job.id;
        if (envelope.schedule) job.scheduledAt = envelope.schedule.at - EPOCH;
      }
      return job;
    };
    if (this.showsCalls && (!POLLS.test(method) || (reply?.records ?? reply)?.length > 0))
      ledger.note(
        `  ${method}(${textOf(args).slice(1, -1)}) returns ${textOf(reply)}`.replaceAll('"', ''),
        process,
      );
    if (!this.onChange || (method === 'commit' && reply.status !== 'applied')) return;
    // The ack of a marked job is stale, and its worker goes on.
    for (const [index, { operation, receipt, outcome }] of settlementsIn(method, args[0]).entries())
      if (operation === 'ack' && !(outcome && reply[index].status === 'stale')) {
        const job = jobIn(receipt.entry);
        job.ackedAt = clock.now;
        job.moves.push(clock.now);
      }
    const stored =
      method === 'store'
        ? args[0].filter((_, index) => reply[index].status === 'applied')
        : (args[0]?.store ?? []);
    for (const message of stored) {
      const job = jobIn(message);
      job.moves.push(clock.now);
      // Each wake-up and each retry of a batch is a message of its own.
      const name = `${job.id} ${JSON.parse(message.body).steps?.wake} ${job.parent && job.statuses.filter(({ state }) => /failed|cancelled/.test(state)).length} ${job.isMember && ledger.actionsOn(job, /retry-batch/).length}`;
      if (this.#messages.has(name)) ledger.tag('copy', job);
      this.#messages.add(name);
    }
    for (const job of [...stored, ...(method === 'reserve' ? reply : [])].map(jobIn)) {
      job.storedAt = Math.min(job.storedAt, clock.now);
      if (method !== 'reserve') continue;
      job.touch(process);
      job.ackedAt = Infinity;
      job.deliveries.push({ at: clock.now, process });
      ledger.note(`reserves ${job}`, process);
      ledger.onMoment(job, 'delivery', process);
    }
  }
}

function settlementsIn(method: string, first) {
  return method === 'settle' ? first : first?.settle ? [{ operation: 'ack', receipt: first.settle }] : [];
}

function describe(method: string, [first]: any[], subjects: (Job | string)[]) {
  const details = [first?.writes ?? first]
    .flat()
    .map((each) => each?.operation ?? each?.kind ?? (method === 'read' ? each : ''));
  return `${method}(${[...new Set(details)].join()})${subjects.length > 0 ? ` of ${subjects.join(', ')}` : ''}`;
}
