import type { ChildProcess } from 'node:child_process';
import { createInterface } from 'node:readline';

/** For `rabbitmqctl eval`: prints the value or the error of each line of its input, until that input ends. */
export const EVAL_LINES = [
  'Eval = fun(Line) ->',
  '  {ok, Tokens, _} = erl_scan:string(unicode:characters_to_list(Line)),',
  '  {ok, Expressions} = erl_parse:parse_exprs(Tokens),',
  '  element(2, erl_eval:exprs(Expressions, []))',
  'end,',
  '(fun Next() -> case io:get_line("") of',
  '  Input when is_list(Input); is_binary(Input) -> io:format("value: ~0p~n", [catch Eval(Input)]), Next();',
  '  _ -> ok',
  'end end)().',
].join(' ');

/** A running `rabbitmqctl` that evaluates many expressions, because each start takes a second of CPU time. It ends with this process. */
export class ErlangShell {
  readonly #child: ChildProcess;
  readonly #waiting: ((value: string) => void)[] = [];
  readonly #ended: Promise<never>;

  constructor(running: Promise<unknown> & { child: ChildProcess }) {
    const { stdin, stdout, stderr } = (this.#child = running.child);
    this.#ended = running.then(() => Promise.reject(new Error('rabbitmqctl has exited.')));
    this.#ended.catch(() => undefined);
    // The exit reports why a write has failed.
    stdin.on('error', () => undefined);
    for (const stream of [stdin, stdout, stderr]) stream.unref();
    createInterface(stdout).on('line', (line) => {
      if (line.startsWith('value: ')) this.#waiting.shift()?.(line.slice('value: '.length));
      if (this.#waiting.length === 0) this.#child.unref();
    });
  }

  get isRunning(): boolean {
    return this.#child.exitCode === null && this.#child.signalCode === null;
  }

  /** Returns the value or the error as Erlang prints it. */
  eval(expression: string): Promise<string> {
    this.#child.ref();
    this.#child.stdin.write(`${expression}.\n`);
    return Promise.race([new Promise<string>((resolve) => this.#waiting.push(resolve)), this.#ended]);
  }
}
