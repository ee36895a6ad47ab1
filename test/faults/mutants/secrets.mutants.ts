import type { CaughtByTests, SourceMutant, SourceMutants } from './mutant.js';

function patch(name: string, find: string, replace: string): SourceMutant['patches'] {
  return [{ file: `lib/${name}.ts`, find, replace }];
}

function byRoute(route: string, worker = 'marks'): CaughtByTests {
  return {
    file: 'test/encryption/passed-markers.test.ts',
    tests: [`a worker that ${worker} the arguments reveals no marker of ${route}`],
  };
}

/** Each leaves one source out of a delivery's secrets. */
export const secretMutants: SourceMutants = {
  'the jobs of a chunk do not share their secrets': {
    patches: patch('worker/chunks/chunks', 'delivery.secrets = secrets;', ''),
    caughtBy: byRoute('one error of a chunk'),
    alsoCaughtBy: { simulation: 'secret-stored' },
  },
  'a job does not get the secrets in the results of its flow': {
    patches: patch(
      'features/batches/flow-results',
      'exactResultOf(member.name, member, keyring, receiver)',
      'exactResultOf(member.name, member, keyring)',
    ),
    caughtBy: byRoute('a flow of depth three'),
    alsoCaughtBy: { simulation: 'secret-stored' },
  },
  'a job does not get the secrets in what result() returns': {
    patches: patch('features/tracking/tracked-job', ', runningJob()?.secrets)', ')'),
    caughtBy: byRoute('result() in the jobs of a chain'),
    alsoCaughtBy: { simulation: 'secret-stored' },
  },
  'a parent does not get the secrets in the result of its child': {
    patches: patch('features/steps/handler-steps', 'shown: undefined, ...hidden,', 'shown: undefined,'),
    caughtBy: byRoute('the result of a grandchild'),
    alsoCaughtBy: { simulation: 'secret-stored' },
  },
  'a replay forgets the secrets that a step has received': {
    patches: patch('features/steps/handler-steps', 'step.value, this.#session.secrets);', 'step.value);'),
    caughtBy: byRoute('a flow through the step of a parked job'),
  },
  'a later delivery does not know the secrets in a cursor': {
    patches: patch('features/steps/session', 'this.secrets.receive(quoted);', 'continue;'),
    caughtBy: byRoute('a flow through the cursor of a step'),
  },
  'an argument that arrived encrypted is not among the secrets': {
    patches: patch(
      'jobs/arguments/marked-values',
      '(Reflect.get(args, DECRYPTED) as Decrypted | undefined) ?? NOTHING',
      'NOTHING',
    ),
    caughtBy: byRoute('a job on its own', 'does not mark'),
    alsoCaughtBy: { simulation: 'secret-logged' },
  },
};
