import { Injectable, type ModuleMetadata, type Provider, type Scope } from '@nestjs/common';
import { Test, type TestingModuleBuilder } from '@nestjs/testing';
import { onTestFinished } from 'vitest';
import { KinetisQueueModule, memory, Queue, type QueueModuleOptions } from '../../../lib/index.js';
import { recordQueues } from '../../../lib/testing.js';
import { LogLines } from '../../support/log-lines.js';

interface BootOptions extends Partial<QueueModuleOptions>, Pick<ModuleMetadata, 'imports'> {
  readonly override?: (builder: TestingModuleBuilder) => unknown;
}

/** The queues are recorded, unless the options name connections. */
export async function boot(providers: Provider[], { imports = [], override, ...options }: BootOptions = {}) {
  const connections = { default: memory({ stateStore: true }) };
  const log = new LogLines();
  const builder = Test.createTestingModule({
    imports: [KinetisQueueModule.forRoot({ connections, ...options }), ...imports],
    providers,
  }).setLogger(log);
  override?.(builder);
  const queues = options.connections ? null : recordQueues(builder);
  const app = await (await builder.compile()).init();
  onTestFinished(() => app.close());
  return { app, log, queue: app.get(Queue), queues: queues! };
}

/** A provider whose only method has this decorator. */
export function provider(
  decorator: MethodDecorator,
  run: (...args: never[]) => unknown = () => {},
  scope?: Scope,
) {
  @Injectable({ scope })
  class Processor {
    @decorator
    run(...args: never[]): unknown {
      return run(...args);
    }
  }
  return Processor;
}
