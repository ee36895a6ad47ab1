import { forwardRef, Module } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { memory } from '../../backends/memory/memory.js';
import { isName } from '../../contract/index.js';
import { KinetisQueueModule } from '../../module/kinetis-queue.module.js';
import { injectedConnections } from '../../module/queue-token.js';

/** Nest has no public way to add a module to a `TestingModuleBuilder`, so these private fields are used. */
interface BuilderFields {
  readonly module?: object;
  readonly container?: { getModules(): ModulesContainer };
}

@Module({})
class EmptyModule {}

/** Imports the queue module into a test that does not import it anywhere, such as the unit test of one service. */
export function importQueueModuleIfMissing(builder: object, connections: readonly string[]): void {
  const { module: root, container } = builder as BuilderFields;
  if (root === undefined || container === undefined) return;

  // Nest follows the last import after it has found all other modules. It follows it again later, and needs the same result.
  let chosen: unknown;
  const lastImport = forwardRef(
    () => (chosen ??= hasQueueModule(container.getModules()) ? EmptyModule : queueModuleWith(connections)),
  );
  Reflect.defineMetadata('imports', [...(Reflect.getMetadata('imports', root) ?? []), lastImport], root);
}

function hasQueueModule(modules: ModulesContainer): boolean {
  return [...modules.values()].some(({ metatype }) => metatype === KinetisQueueModule);
}

/** `forwardRef()` is meant for classes, so a class imports the dynamic module. */
function queueModuleWith(connections: readonly string[]): object {
  const named = [...connections, ...injectedConnections().filter(isName)].map((name) => [name, memory()]);
  const options = { connections: { default: memory(), ...Object.fromEntries(named) } };

  @Module({ imports: [KinetisQueueModule.forRoot(options)] })
  class RecordedQueuesModule {}
  return RecordedQueuesModule;
}
