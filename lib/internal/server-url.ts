// The check that the URL of every server must pass. No message shows a part of the URL, which may be a part of its password.
import * as v from 'valibot';
import { must, type Schema } from './options.js';
import { orUndefined } from './or-undefined.js';

/** What the messages advise for one kind of server. */
export interface UrlAdvice {
  readonly example: string;
  /** What to do instead of listing hosts in one URL. */
  readonly severalHosts?: string;
}

export const UNENCODED =
  'is not a valid URL. If the password contains characters such as # / ? @ or %, percent-encode it with ' +
  'encodeURIComponent(). For example, write # as %23.';

export const QUOTED = {
  pattern: /^["'`‘“]/,
  problem:
    'must be a URL without quotes around it. Some tools, such as `docker run --env-file`, keep the quotes of an .env file.',
};

/** The groups are the login, the host with its port, the path, the query and the fragment. */
const PARTS = /^[a-z][\w+.-]*:\/\/([^/?#]*@)?([^/?#]*)([^?#]*)([^#]*)(.*)$/is;

/** The parameters whose values may have an "@", as in `user=admin@server`. */
const MAY_HAVE_AT_SIGN = /^\??[\w-]*(user|password|name|host|path|socket|options|ssl)[\w-]*=/i;

/** Returns why a URL is invalid or would be misread, as the end of a sentence. The URL must be trimmed. */
export function urlProblem(url: string, advice: UrlAdvice): string | undefined {
  const { example, severalHosts = 'Name only one.' } = advice;
  if (QUOTED.pattern.test(url)) return QUOTED.problem;
  const [, login = '', host, path = '', query = '', fragment = ''] = PARTS.exec(url) ?? [];
  if (host === undefined) return `must be a URL such as ${example}.`;
  const list = `is not a valid URL, because it lists several hosts. ${severalHosts}`;
  if (/,\s*\w+:$/.test(host) && path.startsWith('//')) return list;
  // After a "/", "?" or "#" in a password, the real host is in a later part, and the user name is read as the host.
  const later = [path, fragment, ...query.split('&').filter((each) => !MAY_HAVE_AT_SIGN.test(each))];
  const canDecode = orUndefined(() => decodeURIComponent(login)) !== undefined;
  if (later.some((part) => part.includes('@')) || !canDecode) return UNENCODED;
  if (host.includes(',') || /[?&]host=[^&/]*,/.test(query)) return list;
  if (/\s#/.test(host + path + query + fragment))
    return 'must be a URL without a comment after it. Put the comment on its own line of the .env file.';
  if (URL.canParse(url)) return undefined;
  return `is not a valid URL. Check its host and port, as in ${example}. In an .env file, an unencoded "#" cuts off the rest.`;
}

/** Its output has no whitespace around it, such as the carriage return of an .env file. */
export function serverUrl(scheme: RegExp, advice: UrlAdvice): Schema<string> {
  const expected = `a URL such as ${advice.example}`;
  return v.pipe(
    must(expected, v.string(), { secret: true }),
    v.trim(),
    v.check(
      (url) => urlProblem(url, advice) === undefined,
      ({ input }) => urlProblem(input, advice) ?? '',
    ),
    v.regex(scheme, `must be ${expected}, but has another scheme.`),
  );
}

/** A URL in place of a host would be looked up in DNS, and shown with its password in the error. */
export const HOST: Schema<string> = must(
  'a hostname or an IP address without a port',
  v.pipe(
    v.string(),
    v.check((host) => !/[\s/@"']|^[^:]*:\d+$/.test(host)),
    v.transform((host) => host.replace(/^\[(.*)]$/, '$1')),
  ),
  { secret: true, advice: 'Leave out quotes, spaces and line breaks, and pass a URL as `url`.' },
);
