// @module-tag no-server
import { Injectable, Module } from '@nestjs/common';
import { EventEmitterModule } from '@nestjs/event-emitter';
import { afterEach, describe, expect, it } from 'vitest';
import { OnQueuedEvent, QueuedEvent } from '../../lib/event-emitter.js';
import { JobDeclarationException, JobDelivery, KinetisQueueModule, memory } from '../../lib/index.js';
import { Journal } from '../module/support/jobs.js';
import { mentions } from '../support/mentions.js';
import { type ApplicationUnderTest, open, start } from './support/application.js';

let running: ApplicationUnderTest | null = null;

afterEach(async () => {
  await running?.app.close();
  running = null;
});

class Base {
  constructor(readonly n: number) {}
}

@Injectable()
class First {
  @OnQueuedEvent('it', { id: 'one' })
  heard(_base: Base): void {}
}

@Injectable()
class Second {
  @OnQueuedEvent('other', { id: 'one' })
  heard(): void {}
}

@Injectable()
class Twice {
  @OnQueuedEvent('a')
  @OnQueuedEvent('b')
  heard(): void {}
}

@Injectable()
class Ab {
  @OnQueuedEvent('it')
  heard(): void {}
}

@Injectable()
class Elsewhere {
  @OnQueuedEvent('it', { connection: 'legder' })
  heard(): void {}
}

@Injectable()
class Rest {
  @OnQueuedEvent('it')
  heard(..._values: unknown[]): void {}
}

@Injectable()
class Delivered {
  @OnQueuedEvent('it')
  heard(_n: number, _delivery: JobDelivery): void {}
}

@Injectable()
class Mapped {
  @OnQueuedEvent('it')
  heard(_map: Map<string, string>): void {}
}

class Unreadable {
  readonly sum: number;
  constructor(a: number, b: number) {
    this.sum = a + b;
  }
}

@Injectable()
class Summed {
  @OnQueuedEvent('it')
  heard(_event: Unreadable): void {}
}

@Injectable()
class Circular {
  @OnQueuedEvent('it', { types: [undefined as unknown as null] })
  heard(_n: number): void {}
}

@Injectable()
class Overfull {
  @OnQueuedEvent('it', { types: [null, null] as readonly null[] })
  heard(_n: number): void {}
}

describe('an application does not start', () => {
  it.each<[string, (new () => object)[], (string | number)[]]>([
    ['with two listeners of one id', [First, Second], ['First.heard', 'Second.heard', 'AppModule', 'one']],
    ['with a method that listens twice under one id', [Twice], ['Twice.heard', 'id']],
    ['with a class that looks minified', [Ab], ['Ab.heard', 'id']],
    ['with an unknown connection', [Elsewhere], ['Elsewhere.heard', 'default', 'legder']],
    ['with a parameter that gathers the rest', [Rest], ['Rest.heard', 'rest']],
    ['with a parameter that is a delivery', [Delivered], ['Delivered.heard', 2, 'JobDelivery']],
    ['with a type that is not serializable', [Mapped], ['Mapped.heard', 'Map']],
    ['with an event class whose arguments cannot be read', [Summed], ['Summed.heard', 'Unreadable']],
    ['with a type that is undefined', [Circular], ['Circular.heard', 'types', 'undefined']],
    ['with more types than parameters', [Overfull], ['Overfull.heard', 'types', 1]],
  ])('%s', async (_what, providers, facts) => {
    const starting = start(providers, { worker: false });
    await expect(starting).rejects.toThrow(mentions(...facts));
    await expect(starting).rejects.toBeInstanceOf(JobDeclarationException);
  });

  it('with a class that two modules provide', async () => {
    @Module({ providers: [First] })
    class OtherModule {}
    await expect(start([First], { worker: false, imports: [OtherModule] })).rejects.toThrow(
      mentions('First.heard', 'AppModule', 'OtherModule'),
    );
  });
});

it('a short method name, a short class name with an id, and a provider alias are all accepted', async () => {
  @Injectable()
  class Ok {
    constructor(readonly journal: Journal) {}
    @OnQueuedEvent('it', { id: 'ok' })
    h(event: QueuedEvent): void {
      this.journal.write(`${event.delivery?.name}`);
    }
  }
  running = await start([Ok, { provide: 'again', useExisting: Ok }]);
  running.emitter.emit('it');
  await running.journal.has(1);
  expect(running.journal.lines).toEqual(['ok']);
});

it('a listener of a superclass listens as each class that is provided', async () => {
  @Injectable()
  class Parent {
    constructor(readonly journal: Journal) {}
    @OnQueuedEvent('it')
    heard({ delivery }: QueuedEvent): void {
      this.journal.write(`${delivery?.name}`);
    }
  }
  @Injectable()
  class Child extends Parent {}
  running = await start([Parent, Child]);
  running.emitter.emit('it');
  await running.journal.has(2);
  expect(running.journal.lines.toSorted()).toEqual(['Child.heard', 'Parent.heard']);
});

it('without KinetisQueueListenersModule a warning names the listeners that nothing reaches', async () => {
  @Module({
    imports: [
      EventEmitterModule.forRoot(),
      KinetisQueueModule.forRoot({ connections: { default: memory() } }),
    ],
    providers: [Journal, First],
  })
  class AppModule {}
  running = await open(AppModule);
  expect(running.log.texts).toContainEqual(
    expect.stringMatching(mentions('warn:', 'one', 'KinetisQueueListenersModule')),
  );
});

describe('@OnQueuedEvent rejects', () => {
  const listen = (event: unknown, options: object): void => {
    class Listener {
      heard(): void {}
    }
    const descriptor = Object.getOwnPropertyDescriptor(Listener.prototype, 'heard') as PropertyDescriptor;
    OnQueuedEvent(event as string, options)(Listener.prototype, 'heard', descriptor);
  };

  it.each<[string, unknown, object, string[]]>([
    ['a symbol', Symbol('it'), {}, ['event', 'symbol']],
    ['an empty name', '', {}, ['event']],
    ['no segment', [], {}, ['event']],
    ['an unknown option', 'it', { queu: 'mail' }, ['queu', 'aliases']],
    ['a name, which is the id', 'it', { name: 'x' }, ['name', 'id']],
    ['an id that is empty', 'it', { id: '' }, ['id']],
    ['a queue with a bad name', 'it', { queue: 'a b' }, ['queue']],
    ['a delay below 0', 'it', { delaySeconds: -1 }, ['delaySeconds']],
    ['a cap below 0', 'it', { maxAttempts: -1 }, ['maxAttempts']],
    ['a backoff of text', 'it', { backoff: '3' }, ['backoff']],
    ['inline as text', 'it', { inline: 'yes' }, ['inline']],
    ['sensitive as text', 'it', { sensitive: 'yes' }, ['sensitive']],
    ['types that are no list', 'it', { types: Date }, ['types']],
  ])('%s', (_what, event, options, facts) => {
    expect(() => listen(event, options)).toThrow(mentions(...facts));
    expect(() => listen(event, options)).toThrow(JobDeclarationException);
  });

  it('a static method', () => {
    class Listener {
      static heard(): void {}
    }
    const descriptor = Object.getOwnPropertyDescriptor(Listener, 'heard') as PropertyDescriptor;
    expect(() => OnQueuedEvent('it')(Listener, 'heard', descriptor)).toThrow(
      mentions('Listener', 'static', 'heard'),
    );
  });
});
