// @module-tag no-server
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { OnQueuedEvent } from '../../lib/event-emitter.js';
import {
  Arg,
  defineJob,
  Job,
  JobDeclarationException,
  memory,
  Sensitive,
  UnserializableJobException,
} from '../../lib/index.js';
import { queuedEventMarks } from '../../lib/listeners/discover-queued-listeners.js';
import { defineListenerJob, readListenerMethod } from '../../lib/listeners/listener-job.js';
import { connect, KEY, keyed, reveals, SECRET } from '../encryption/support.js';

/** A value that no mark applies to. */
const TO = 'lovelace';

async function storedBody(job): Promise<string> {
  const app = await connect(memory(keyed(KEY)));
  return (await app.admin.browse.find('default', await app.queue.push(job))).body;
}

/** `hidesAll` is for a declaration that does not show which argument has the secret. */
async function expectEncrypted(job, hidesAll = false): Promise<void> {
  const body = await storedBody(job);
  expect(body).toContain('#encrypted');
  expect(reveals(body, SECRET)).toBe(false);
  expect(body.includes(TO)).toBe(!hidesAll);
}

const ALL = true;

class Mail {
  constructor(
    readonly to: string,
    @Sensitive() readonly token: unknown,
  ) {}
}

/** The source is a string, so that no compiler changes it. */
function classFrom(source: string, Base: unknown = Mail) {
  // oxlint-disable-next-line typescript/no-implied-eval -- the sources are in this file
  return new Function('Base', `return ${source}`)(Base);
}

function jobOf(Class, args: string[] | undefined, ...values: unknown[]) {
  Job({ name: 'job', args })(Class);
  return new Class(...values);
}

function marked(Class, ...indexes: number[]) {
  for (const index of indexes) Sensitive()(Class, undefined, index);
  return Class;
}

const ES5_MAIL = 'function (to, token) { this.to = to; this.token = token; }';

describe('a subclass keeps the mark of its parent', () => {
  test.for<[constructor: string, hidesAll?: boolean]>([
    [''],
    ['constructor(to, token) { super(to, token ?? ""); }'],
    ['constructor(to, token = "") { super(String(to), String(token).trim()); }'],
    ['constructor(to, token) { super(to, `Bearer ${token}`); }'],
    ['constructor(to, token) { super(to, { token }); }'],
    ['constructor(a, b) { const c = b.trim(), d = [c]; super(a, d[0]); }'],
    ['constructor(to, token) { token = token.trim(); super(to, token); }'],
    ['constructor(to, token) { const all = {}; all.token = token; super(to, all); }'],
    ['constructor(to, token) { const all = []; token && all.push(token); super(to, all); }'],
    ['constructor(to, token) { const all = {}; Object.assign(all, { token }); super(to, all); }'],
    ['constructor(to, token) { let last; for (const each of [token]) last = each; super(to, last); }'],
    ['constructor(to, token) { function read() { return token; } super(to, read()); }'],
    ['constructor(to, token) { if (to) super(to, token); else super("", token); }'],
    ['constructor(to, token) { super(to, ...[token]); }'],
    ['constructor(to, ...rest) { super(to, ...rest); }'],
    ['constructor(...all) { super(...all); }'],
    ['constructor() { super(...arguments); }'],
    ['constructor(to, token) { super(...[to, token]); }', ALL],
    ['constructor(to, token) { super(to, arguments[1]); }', ALL],
    ['constructor(...all) { super(all[0], all[1]); }', ALL],
    ['constructor(to, token) { const call = (...all) => { super(...all); }; call(to, token); }', ALL],
  ])('with args and `%s`', ([constructor, hidesAll]) =>
    expectEncrypted(
      jobOf(classFrom(`class extends Base { ${constructor} }`), ['to', 'token'], TO, SECRET),
      hidesAll,
    ),
  );

  test.for<[members: string, args?: string[], hidesAll?: boolean]>([
    ['constructor(token, to) { super(to, token); }'],
    ['constructor(key, to) { super(to, key.trim()); this.key = key; }'],
    ['constructor(key, to) { super(to, { key }); this.key = key; }'],
    ['constructor(key, to) { super(to, key); this.key = key; }', ['key', 'to']],
    ['constructor(key, to) { super(to, key + ""); } get key() { return this.token; }', ['key', 'to']],
    ['constructor(key, to) { super(key, key); this.name = to; }', ['to', 'name']],
    ['constructor(key, to, copy = key) { super(to, key); this.copy = copy; }'],
    ['constructor(key, to, copy) { super(to, key); this.copy = copy ?? this.token; }'],
    [
      'constructor(key, to, copy) { super(to, key); Object.assign(this, { copy: key }); }',
      ['token', 'to', 'copy'],
    ],
    ['constructor(key, to, copy) { super(to, key); } copy = this.token;', ['token', 'to', 'copy']],
    [
      'constructor(key, to, copy) { super(to, key); } get copy() { return this.token; }',
      ['token', 'to', 'copy'],
    ],
    ['constructor(...all) { all.reverse(); super(...all); }', ['token', 'to'], ALL],
    ['constructor(key, to) { super(to, key); }', ['to', 'token'], ALL],
  ])('with `%s` and args %j', ([members, args, hidesAll]) =>
    expectEncrypted(jobOf(classFrom(`class extends Base { ${members} }`), args, SECRET, TO), hidesAll),
  );

  const trimming = (Base) =>
    classFrom('class extends Base { constructor(a, b) { super(a, b.trim()); } }', Base);
  const mixin = (Base) => classFrom('class extends Base { constructor(...all) { super(...all); } }', Base);
  const es5Child = (Base) => {
    const Child = classFrom('function (to, token) { Base.call(this, to, token); }', Base);
    Object.setPrototypeOf(Child.prototype, Base.prototype);
    return Child;
  };
  const replaced = (replace) => {
    const Original = marked(
      classFrom('class { constructor(to, token) { this.to = to; this.token = token; } }'),
      1,
    );
    return (Original.prototype.constructor = replace(Original));
  };
  const wrapper = (Original) =>
    Object.assign(classFrom('function (...all) { Object.assign(this, new Base(...all)); }', Original), {
      prototype: Original.prototype,
    });

  test.for<[string, () => unknown, hidesAll?: boolean]>([
    ['several levels and mixins', () => mixin(trimming(mixin(trimming(Mail))))],
    ['a parent behind a Proxy', () => trimming(new Proxy(Mail, {}))],
    ['a mixin of a Proxy', () => mixin(new Proxy(Mail, {}))],
    ['a decorator that returns a Proxy', () => replaced((Original) => new Proxy(Original, {}))],
    ['a decorator that returns a function', () => replaced(wrapper)],
    ['an ES5 parent', () => trimming(marked(classFrom(ES5_MAIL), 1))],
    ['an ES5 subclass', () => es5Child(marked(classFrom(ES5_MAIL), 1)), ALL],
    ['a mark on a class without a constructor', () => marked(mixin(classFrom(ES5_MAIL)), 1)],
    [
      'a mark on a rest parameter',
      () => marked(classFrom('class { constructor(...all) { [this.to, this.token] = all; } }'), 0),
      ALL,
    ],
  ])('through %s', ([, declare, hidesAll]) =>
    expectEncrypted(jobOf(declare(), ['to', 'token'], TO, SECRET), hidesAll),
  );

  test.for([
    'constructor(to) { super(to, "none"); }',
    'constructor(to) { super(to); }',
    'constructor(to) { super(to, String({ to: 1 }.to)); }',
  ])('but hides nothing with `%s`', async (constructor) => {
    const body = await storedBody(jobOf(classFrom(`class extends Base { ${constructor} }`), ['to'], TO));
    expect(body).toContain(TO);
  });

  test.for([
    'this.text = to.replace("%", token);',
    'Array.of(to, token);',
    'Object.assign(this, { to, token });',
  ])('and does not hide an argument that is only used next to it in `%s`', (statement) => {
    const Class = classFrom(
      `class extends Base { constructor(to, token) { super(to, token); ${statement} } }`,
    );
    return expectEncrypted(jobOf(Class, ['to', 'token'], TO, SECRET));
  });
});

const JSON_CODEC = { encode: (value) => JSON.stringify(value), decode: (text) => JSON.parse(text) };

describe.for([[['token']], [true]])('a subclass of defineJob() with sensitive: %j', ([sensitive]) => {
  const subclass = (members: string) =>
    classFrom(
      `class extends Base { ${members} }`,
      classFrom('class extends Base {}', defineJob('base', { sensitive })),
    );
  const data = { to: TO, token: SECRET };

  test.for(['', 'constructor(data) { super(data); }'])('keeps the same mark with `%s`', (members) =>
    expectEncrypted(jobOf(subclass(members), undefined, data), sensitive === true),
  );

  test.for<[members: string, args: string[] | undefined, value: unknown]>([
    ['constructor(data) { super({ ...data }); }', ['data'], data],
    ['constructor(key) { super({ token: key }); this.key = key; }', undefined, SECRET],
    [
      'constructor(data) { data = { token: data.key }; super(data); } get raw() { return { key: this.data.token }; }',
      ['raw'],
      { key: SECRET },
    ],
    ['get wrapped() { return { inner: this.data }; }', ['wrapped'], data],
  ])('hides the whole argument with `%s`', ([members, args, value]) =>
    expectEncrypted(jobOf(subclass(members), args, value), ALL),
  );

  test('hides the whole argument if a codec renames its fields', () => {
    const Class = subclass('constructor(data) { super(data); }');
    Arg({ encode: ({ token }) => ({ key: token }), decode: ({ key }) => ({ token: key }) })(
      Class,
      undefined,
      0,
    );
    return expectEncrypted(jobOf(Class, undefined, data), ALL);
  });
});

class Card {
  constructor(@Sensitive() readonly number: string) {}
}
class GiftCard extends Card {}
class Wallet {
  constructor(@Arg(Object) readonly card: Card) {}
}
class EncodedCard {
  constructor(@Sensitive() readonly number: string) {}

  static encode = (card) => card.number;
  static decode = (number) => new EncodedCard(number);
}
const Login = defineJob('login', { sensitive: ['token'] });

const holder = () => classFrom('class { constructor(to, value) { this.to = to; this.value = value; } }');

/** A job whose second parameter has the declarations of `@Arg()`, and the type that a compiler would emit. */
function holding(value: unknown, declarations: unknown[], emitted: unknown = Object, Class = holder()) {
  Reflect.defineMetadata('design:paramtypes', [String, emitted], Class);
  if (declarations.length > 0) Arg(...declarations)(Class, undefined, 1);
  return jobOf(Class, undefined, TO, value);
}

describe('an argument is sensitive if its class has a mark', () => {
  const plain = { number: SECRET };

  test.for<[string, ...Parameters<typeof holding>]>([
    ['a listed class', new Card(SECRET), [Card]],
    ['the parent of a listed class', [new GiftCard(SECRET)], [GiftCard]],
    ['a nested instance', new Wallet(new Card(SECRET)), [Wallet, Card]],
    ['the type of a parameter of a listed class', new Wallet(plain), [Wallet]],
    ['a listed job', new Login({ token: SECRET }), [Login]],
    ['a class that is its own codec', new EncodedCard(SECRET), [EncodedCard]],
    ['the emitted type', plain, [], Card],
    ['the emitted type, with @Arg(Object)', plain, [Object], Card],
    ['the emitted type, with a codec', new Card(SECRET), [JSON_CODEC], Card],
    ['the emitted type, with a schema', plain, [z.object({ number: z.string() })], Card],
  ])('%s', ([, ...declaration]) => expectEncrypted(holding(...declaration)));

  test('a class that is marked after it is listed', () => {
    const [Dto, Class] = [holder(), holder()];
    Arg(Dto)(Class, undefined, 1);
    marked(Dto, 1);
    return expectEncrypted(jobOf(Class, undefined, TO, new Dto('', SECRET)));
  });

  test('a class that only the parent lists', () => {
    const Parent = holder();
    Arg(Card)(Parent, undefined, 1);
    const Child = classFrom('class extends Base { constructor(to, value) { super(to, value); } }', Parent);
    return expectEncrypted(holding(plain, [Object], Object, Child));
  });

  test('an instance that only a codec knows, if the argument is marked too', () =>
    expectEncrypted(holding([new Card(SECRET)], [JSON_CODEC], Array, marked(holder(), 1))));
});

function listenerClass(emitted: unknown, options = {}, Base = classFrom('class {}')) {
  const Listener = classFrom('class extends Base { on(to, value) {} }', Base);
  Reflect.defineMetadata('design:paramtypes', [String, emitted], Listener.prototype, 'on');
  OnQueuedEvent('it', options)(Listener.prototype, 'on', {});
  return Listener;
}

/** The job that an event pushes for a listener. */
function emittedTo({ prototype }, value: unknown) {
  const [{ settings }] = queuedEventMarks(prototype);
  const listener = readListenerMethod(prototype, 'on', settings.types, 'listener');
  return new (defineListenerJob('listener', listener, settings).target)('it', TO, value);
}

describe('a queued listener keeps the mark of', () => {
  const Renamed = classFrom(
    'class extends Base { constructor(key) { super(key.trim()); this.key = key; } }',
    Card,
  );
  const Generated = classFrom(`class extends Base { constructor() { super("${SECRET}"); } }`, Card);
  const Unmarked = classFrom('class { constructor(number) { this.number = number; } }');

  test.for<[string, value: unknown, emitted: unknown, declared?: unknown]>([
    ['its event class', new Card(SECRET), Card],
    ['the parent of its event class', new GiftCard(SECRET), GiftCard],
    ['a parent that gets a changed value', new Renamed(SECRET), Renamed],
    ['the parent of an event class without parameters', new Generated(), Generated],
    ['a class inside its event class', new Wallet({ number: SECRET }), Wallet],
    ['a class in types', new Card(SECRET), Object, Card],
    ['a class in types that is its own codec', new EncodedCard(SECRET), Object, EncodedCard],
    ['the emitted type, with a codec', new Card(SECRET), Card, JSON_CODEC],
    ['the emitted type, with Object', { number: SECRET }, Card, Object],
    ['the emitted type, with another class', new Unmarked(SECRET), Card, Unmarked],
  ])('%s', ([, value, emitted, declared = null]) =>
    expectEncrypted(emittedTo(listenerClass(emitted, { types: [null, declared] }), value)),
  );

  test('the method that it overrides', () => {
    const Child = listenerClass(String, {}, listenerClass(String, { sensitive: true }));
    return expectEncrypted(emittedTo(Child, SECRET), ALL);
  });

  test('its option, which also covers a codec inside the event', () => {
    const Event = holder();
    Arg(JSON_CODEC)(Event, undefined, 1);
    return expectEncrypted(
      emittedTo(listenerClass(Event, { sensitive: true }), new Event('', new Card(SECRET))),
      ALL,
    );
  });
});

describe('a mark that cannot be kept', () => {
  const declared = (Class) => jobOf(Class, undefined).constructor;
  const ofDefineJob = () =>
    classFrom('class extends Base { constructor(data) { super(data); } }', defineJob('base'));

  test.for<[string, () => unknown]>([
    ['after @Job()', () => marked(declared(holder()), 1)],
    ['through @Arg() after @Job()', () => Arg(Card)(declared(holder()), undefined, 1)],
    [
      'on the parent of a declared job',
      () => marked(Object.getPrototypeOf(declared(classFrom('class extends Base {}', holder()))), 1),
    ],
    [
      'on a class that a declared job lists',
      () => {
        const Dto = holder();
        holding(null, [Dto]);
        marked(Dto, 1);
      },
    ],
    ['on a class that extends defineJob()', () => marked(ofDefineJob(), 0)],
    ['without parentheses', () => Sensitive(holder(), undefined, 1)],
    ['on a property', () => Sensitive()(holder().prototype, 'value', undefined)],
    ['on a parameter of a method', () => Sensitive()(holder().prototype, 'handle', 0)],
    ['on a class', () => Sensitive()(holder())],
    ['as an option of @Job()', () => Job({ name: 'job', sensitive: ['value'] })(holder())],
    [
      'on a value that no property holds',
      () => declared(classFrom('class extends Base { constructor(to, token) { super(to, token ?? ""); } }')),
    ],
  ])('is rejected %s', ([, declare]) => {
    expect(declare).toThrow(JobDeclarationException);
    expect(declare).toThrow(/sensitive/i);
  });

  const card = new Card(SECRET);

  test.for<[string, () => unknown]>([
    ['an argument with a codec', () => holding(card, [JSON_CODEC])],
    ['a Map with a codec', () => holding({ cards: new Map([[1, [card]]]) }, [JSON_CODEC])],
    ['an argument without @Arg()', () => holding(card, [])],
    ['an argument with @Arg(Object)', () => holding({ card }, [Object])],
    ['an argument with a schema', () => holding(card, [z.any()])],
    ['the data of defineJob()', () => new (defineJob('outer'))({ next: new Login({ token: SECRET }) })],
    ['a listener that takes an interface', () => emittedTo(listenerClass(Object), card)],
    ['a listener that takes an array', () => emittedTo(listenerClass(Array), [card])],
    ['a listener that takes the parent', () => emittedTo(listenerClass(Card), new GiftCard(SECRET))],
    ['a listener with a codec', () => emittedTo(listenerClass(Array, { types: [null, JSON_CODEC] }), [card])],
  ])('fails the push of an instance in %s', async ([, create]) => {
    const error = await storedBody(create()).catch((thrown) => thrown);
    expect(error).toBeInstanceOf(UnserializableJobException);
    expect(error.message).toMatch(/sensitive/);
    expect(error.message).not.toContain(SECRET);
  });
});
