// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { defineJob, Job, type JobOptions } from '../../lib/index.js';
import { jobDefinition } from '../../lib/jobs/index.js';
import { mentions } from '../support/mentions.js';

function parentWith(options: JobOptions) {
  @Job(options)
  class Parent {
    constructor(readonly id: number) {}

    handle(): void {}
  }
  return Parent;
}

function childOf(Parent, options?: JobOptions) {
  @Job(options)
  class Child extends Parent {}
  return Child;
}

const rejection = (...options: string[]) =>
  expect.objectContaining({ code: 'JOB_DECLARATION', message: expect.stringMatching(mentions(...options)) });

describe.each(
  Object.entries({
    queue: 'payments',
    connection: 'ledger',
    maxAttempts: 3,
    backoff: 0,
    priority: 5,
    leaseSeconds: 10,
    timeoutSeconds: 10,
    expiresInSeconds: 10,
    track: false,
    group: () => 'tenant',
    steps: true,
    isolated: true,
    inject: ['MAILER'],
  }),
)('the option %s of a parent', (option, value) => {
  const Parent = parentWith({ [option]: value });

  it('must be repeated or reset by a subclass', () => {
    expect(() => childOf(Parent)).toThrow(rejection(option));
    expect(jobDefinition(childOf(Parent, { [option]: value }))[option]).toEqual(
      jobDefinition(Parent)[option],
    );
    expect(jobDefinition(childOf(Parent, { [option]: undefined }))[option]).toEqual(
      jobDefinition(parentWith({}))[option],
    );
  });
});

describe('a subclass', () => {
  const Parent = parentWith({ queue: 'payments', maxAttempts: 3, priority: 1 });

  it('is told all the options that it lacks, and no others', () => {
    expect(() => childOf(Parent, { priority: 2 })).toThrow(rejection('queue', 'maxAttempts'));
    expect(() => childOf(Parent, { priority: 2 })).not.toThrow(mentions('priority'));
  });

  it('is compared with the nearest job class above it', () => {
    abstract class Between extends Parent {}
    const Reset = childOf(Parent, { queue: 'default', maxAttempts: null, priority: 0 });

    expect(() => childOf(Between)).toThrow(rejection('maxAttempts'));
    expect(() => childOf(Reset)).not.toThrow();
  });

  it('is compared with the options of defineJob(), apart from those that it keeps', () => {
    class Ship extends defineJob<{ pin: string }>('ship', { maxAttempts: 2, sensitive: ['pin'] }) {}

    expect(() => childOf(Ship)).toThrow(rejection('maxAttempts'));
    expect(() => childOf(Ship, { maxAttempts: 2 })).not.toThrow();
  });

  it('need not repeat names, arguments or defaults', () => {
    const Named = parentWith({
      name: 'a.b',
      aliases: ['b'],
      args: ['id'],
      inject: [],
      steps: false,
      priority: 0,
    });

    expect(jobDefinition(childOf(Named))).toMatchObject({ name: 'Child', aliases: [] });
  });

  it('need not repeat inject for a handler that it overrides', () => {
    class Overriding extends parentWith({ inject: ['MAILER'] }) {
      override handle(): void {}
    }

    expect(() => Job()(Overriding)).not.toThrow();
  });
});
