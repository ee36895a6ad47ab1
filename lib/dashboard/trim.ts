/** Spaces of any kind, and the invisible marks that come with text from a chat or a web page. */
const BLANK = /[\s\u200b\u200e\u200f\u2060]/;

/** Like `String.trim()`, but it also removes invisible marks. */
export function trimmed(text: string): string {
  let [start, end] = [0, text.length];
  while (start < end && BLANK.test(text.charAt(start))) start += 1;
  while (start < end && BLANK.test(text.charAt(end - 1))) end -= 1;
  return text.slice(start, end);
}
