import { DeferJobException, FailJobException, type JobDelivery } from '@kinetis/nestjs-queue';

const MAX_TOKENS = 1_000;

interface Chunk {
  choices: { delta: { content?: string | null } }[];
  usage?: { total_tokens: number } | null;
}

export class LanguageModel {
  constructor(private readonly api: { url: string; key: string; model: string }) {}

  /** Streams the reply into the job's output, and returns all of it. */
  async complete(prompt: string, delivery: JobDelivery): Promise<string> {
    const spent = await delivery.spend(Math.ceil(Buffer.byteLength(prompt) / 3) + MAX_TOKENS);
    const response = await this.request(prompt, delivery.signal);
    if (!response.ok || response.body === null) {
      await response.body?.cancel();
      await spent.correct(0);
      if (response.status === 429) {
        await delivery.pauseQueue({ seconds: retryAfterSeconds(response) });
        throw new DeferJobException(0, 'The model returned 429.');
      }
      const message = `The model returned ${response.status}.`;
      throw response.status >= 500 || response.status === 408
        ? new Error(message)
        : new FailJobException(message);
    }

    let reply = '';
    for await (const line of linesOf(response.body)) {
      if (!line.startsWith('data:')) continue;
      const data = line.slice('data:'.length).trim();
      if (data === '[DONE]') return reply;
      const { choices, usage } = JSON.parse(data) as Chunk;
      const text = choices[0]?.delta.content ?? '';
      reply += text;
      if (text !== '') await delivery.write(text);
      if (usage) await spent.correct(usage.total_tokens);
    }
    throw new Error('The reply of the model is incomplete.');
  }

  private request(prompt: string, signal: AbortSignal): Promise<Response> {
    return fetch(`${this.api.url}/chat/completions`, {
      method: 'POST',
      headers: { authorization: `Bearer ${this.api.key}`, 'content-type': 'application/json' },
      body: JSON.stringify({
        model: this.api.model,
        messages: [{ role: 'user', content: prompt }],
        max_completion_tokens: MAX_TOKENS,
        stream: true,
        stream_options: { include_usage: true },
      }),
      signal,
    });
  }
}

async function* linesOf(body: NonNullable<Response['body']>): AsyncGenerator<string> {
  let rest = '';
  for await (const text of body.pipeThrough(new TextDecoderStream())) {
    const lines = (rest + text).split('\n');
    rest = lines.pop() ?? '';
    yield* lines;
  }
}

/** The header has seconds or a date, and may be missing. */
function retryAfterSeconds({ headers }: Response): number {
  const value = headers.get('retry-after') ?? '';
  const seconds = /^[\d.]+$/.test(value) ? Number(value) : (Date.parse(value) - Date.now()) / 1_000;
  return Number.isNaN(seconds) ? 30 : Math.min(Math.max(Math.ceil(seconds), 1), 3_600);
}
