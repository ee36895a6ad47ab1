import { JobDeclarationException } from '../contract/index.js';
import { assertStableName, type JobDefinition } from './job-definition.js';

/** The job classes that an application registers. A worker never constructs any other class. */
export class JobRegistry {
  readonly #byTarget = new Map<object, JobDefinition>();
  readonly #byName = new Map<string, JobDefinition>();

  /**
   * Registers a class under its name and its aliases. Adding the same class again does nothing.
   *
   * @throws JobDeclarationException if another class has one of the names, or a build tool has changed the name
   */
  add(definition: JobDefinition): void {
    const { target, name, aliases } = definition;
    if (this.#byTarget.has(target)) return;
    assertStableName(definition);
    const names = [name, ...aliases];
    const taken = names.find((each) => this.#byName.has(each));
    if (taken !== undefined) {
      throw new JobDeclarationException(
        `Job classes ${this.find(taken)?.target.name} and ${target.name} both use the name "${taken}". Rename one ` +
          "with @Job({ name: '…' }), or remove the alias.",
      );
    }
    for (const each of names) this.#byName.set(each, definition);
    this.#byTarget.set(target, definition);
  }

  find(nameOrAlias: string): JobDefinition | null {
    return this.#byName.get(nameOrAlias) ?? null;
  }

  /** Returns the names and aliases that `find()` knows. A registry that takes any name returns null. */
  names(): readonly string[] | null {
    return [...this.#byName.keys()];
  }

  /** Returns each class once, in the order of registration. */
  definitions(): readonly JobDefinition[] {
    return [...this.#byTarget.values()];
  }
}
