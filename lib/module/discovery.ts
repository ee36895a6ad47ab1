import type { Type } from '@nestjs/common';
import type { ModulesContainer } from '@nestjs/core';
import { QueueConfigurationException } from '../contract/index.js';
import { markedListeners } from '../events/index.js';
import { describe } from '../internal/describe.js';
import type { JobMiddleware, ProviderRef } from '../jobs/index.js';
import { prototypeOf } from '../jobs/scope/index.js';
import type { JobEventListener } from '../worker/index.js';

/** Every method of a provider or controller that is marked with `@OnJobEvent`, in whichever module. */
export function discoverListeners(modules: ModulesContainer): readonly JobEventListener[] {
  const listeners: JobEventListener[] = [];
  for (const host of modules.values()) {
    for (const wrapper of [...host.providers.values(), ...host.controllers.values()]) {
      if (wrapper.isAlias) continue;
      for (const { method, events } of markedListeners(prototypeOf(wrapper))) {
        listeners.push({ provider: { name: wrapper.name, wrapper, host }, method, events });
      }
    }
  }
  return listeners;
}

/** The providers of the classes that `middleware` of the module lists, in its order, from whichever module has them. */
export function findMiddleware(
  modules: ModulesContainer,
  classes: readonly Type<JobMiddleware>[],
): readonly ProviderRef[] {
  return classes.map((target, index) => {
    const at = `KinetisQueueModule: middleware[${index}]`;
    if (typeof target !== 'function') {
      throw new QueueConfigurationException(
        `${at}: expected a class of a provider, came ${describe(target)}. A circular import leaves a class undefined.`,
      );
    }
    if (typeof Reflect.get(target.prototype as object, 'use') !== 'function') {
      throw new QueueConfigurationException(
        `${at}: expected a class with a method use(delivery, next), came ${target.name} without one.`,
      );
    }
    return providerOf(modules, target, at);
  });
}

function providerOf(modules: ModulesContainer, target: Type<JobMiddleware>, at: string): ProviderRef {
  for (const host of modules.values()) {
    const wrapper = host.providers.get(target);
    if (wrapper !== undefined) return { name: target.name, wrapper, host };
  }
  throw new QueueConfigurationException(
    `${at}: expected ${target.name} to be a provider, but no module of the application lists it. Add it to the providers ` +
      'of the module that has its dependencies.',
  );
}
