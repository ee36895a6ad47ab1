// @module-tag no-server
import { describe, expect, it } from 'vitest';
import { Arg, Job, provideJobs } from '../../lib/index.js';
import { boot } from '../module/support/boot.js';
import { mentions } from '../support/mentions.js';

function named(name: string) {
  const type = class {
    handle(): void {}
  };
  return Object.defineProperty(type, 'name', { value: name });
}

function declare(name: string, options = {}) {
  const type = named(name);
  Job(options)(type);
  return type;
}

const GENERATED = [
  'u',
  'a1',
  'Cleanup$1',
  '_Cleanup',
  '_class',
  'cleanup_job_Cleanup',
  'default',
  'default_1',
  'cleanup_job_default2',
];

describe('a class name that a build tool has made up', () => {
  it.each([...GENERATED, 'Xe'])('%s is rejected by each push and by the registration', async (name) => {
    const Renamed = declare(name);
    const rejection = { code: 'JOB_DECLARATION', message: expect.stringMatching(mentions(name, 'aliases')) };
    const { queue } = await boot([]);

    await expect(queue.push(new Renamed())).rejects.toMatchObject(rejection);
    await expect(queue.pushMany([new Renamed()])).rejects.toMatchObject(rejection);
    await expect(async () => boot(provideJobs(Renamed))).rejects.toMatchObject(rejection);
  });

  it('is accepted as an explicit name or an alias, so that stored jobs run', async () => {
    const jobs = [
      declare('u', { name: 'u' }),
      declare('Cleanup$1', { name: 'Cleanup', aliases: ['Cleanup$1'] }),
    ];
    const { queue } = await boot(provideJobs(...jobs));

    expect(await queue.pushMany(jobs.map((TheJob) => new TheJob()))).toHaveLength(2);
  });

  it.each(GENERATED)('%s is rejected in @Arg() only if it would be stored', (name) => {
    const mark = (...classes) => Arg(...classes)(named('Holder'), undefined, 0);

    expect(() => mark(named('OrderDto'), named(name))).toThrow(mentions(name));
    expect(() => mark(named(name))).not.toThrow();
    expect(() => mark(named('OrderDto'), named('Id'))).not.toThrow();
  });
});

it('a name that a person may have chosen is accepted', async () => {
  const names = [
    'Sms',
    'UploadToS3',
    'Cleanup2',
    'Send_Mail',
    'send_mail',
    'sync_V2',
    'Import_2024',
    'SetDefault',
  ];
  const jobs = names.map((name) => declare(name));
  const { queue } = await boot(provideJobs(...jobs));

  expect(await queue.pushMany(jobs.map((TheJob) => new TheJob()))).toHaveLength(names.length);
});
