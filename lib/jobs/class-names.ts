// A class name that is stored must be the same in the producer's build, the worker's build and the next build.
import { JobDeclarationException } from '../contract/index.js';

const GENERATED_NAMES = [
  // A minifier: `u`, `$e`.
  /^[^A-Z].?$/,
  // Rollup and Rolldown, if two files declare the name: `Cleanup$1`.
  /\$\d+$/,
  // esbuild, if the class refers to itself: `_Cleanup`. SWC, for an anonymous class: `_class`.
  /^_/,
  // webpack, which puts the file's name first: `cleanup_job_Cleanup`.
  /^[a-z][a-z\d_]*_[A-Z][a-z]/,
  // An anonymous default export: `default`, `default_1`, `cleanup_job_default`.
  /^([a-z][a-z\d_]*_)?default_?\d*$/,
];

/** It has the form in which tsc emits a decorated class. A bundler that renames those classes renames this one too. */
const NameProbe = class NameProbe {};

/** esbuild appends a number, and a minifier needs three letters in a large bundle. But people choose such names too. */
const AMBIGUOUS_NAME = /\d$|^.{1,3}$/;

/** Whether a build tool has made up a class name. */
export function isGeneratedName(name: string): boolean {
  // Outside a function, our own build would inline the class, which changes its form.
  const isBuildRenaming = NameProbe.name !== 'NameProbe';
  return GENERATED_NAMES.some((form) => form.test(name)) || (isBuildRenaming && AMBIGUOUS_NAME.test(name));
}

/** For a class that an option can name. Even `Ab` counts, because a wrong guess costs only that option. */
export function isUnstableName(name: string): boolean {
  return name.length < 3 || isGeneratedName(name);
}

/** `option` shows how to replace the `stored` name. */
export function unstableName(subject: string, stored: string, option: string): Error {
  return new JobDeclarationException(
    `${subject}: the class name seems to come from a bundler or a minifier, so another build may give it to another class. ` +
      `Set a stable name with ${option}, or keep class names in your build, as esbuild's keepNames does. If jobs are ` +
      `already stored as "${stored}", also set aliases: ['${stored}'], so that they still run.`,
  );
}
