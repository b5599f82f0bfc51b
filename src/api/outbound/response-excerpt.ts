/**
 * Turns the start of an error response into one line for logs and API clients. Servers often echo the request, as in
 * Express's "Cannot POST /hooks/T0K3N", so everything in the URL and the headers that could be a secret is masked.
 * Timestamps and IDs are masked too, so that a repeated failure has the same text.
 */
import { unescape as decodePercents } from 'node:querystring';

interface SentRequest {
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
}

const maxReadBytes = 8_192;
const maxExcerptLength = 200;
const mask = '***';
/** Masking these parts of URLs and headers would only make messages unreadable. */
const publicWordPattern = /^(alerts?|(web)?hooks?|traces|bearer|basic|token|application|json|true|default)$/i;

/** Resolves with an empty string if the body is empty or unreadable. */
export async function readResponseExcerpt(response: Response, request: SentRequest): Promise<string> {
  let text = await readStart(response);
  for (const secret of listSecrets(request)) text = text.replaceAll(secret, mask);
  const line = text
    .replaceAll(/<(head|style|script)\b.*?(<\/\1>|$)|<[!/a-z][^<>]*(>|$)/gis, ' ')
    .replaceAll(/(\d{4}-\d\d-\d\d[T ])?\d\d:\d\d:\d\d[\d.:+Z-]*/g, mask)
    .replaceAll(/[\w+-]{16,}=*|\d{10,}/g, (word) => (/\d/.test(word) ? mask : word))
    .replaceAll(/[\s\p{C}]+/gu, ' ')
    .trim();
  return line.length > maxExcerptLength ? `${line.slice(0, maxExcerptLength).toWellFormed()}...` : line;
}

async function readStart({ body }: Response): Promise<string> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  try {
    for await (const chunk of (body ?? []) as AsyncIterable<Uint8Array>) {
      chunks.push(chunk);
      size += chunk.length;
      if (size >= maxReadBytes) break;
    }
    if (size < maxReadBytes) return Buffer.concat(chunks).toString();
  } catch {
    // The status is still worth reporting.
  }
  // The last word may be the start of a secret, which would not be recognized.
  const words = Buffer.concat(chunks).subarray(0, maxReadBytes).toString().split(/\b/);
  return words.slice(0, -1).join('');
}

/** Lists each value and each of its words, which survive any escaping by the server. The longest come first. */
function listSecrets({ url, headers }: SentRequest): string[] {
  const { hostname, pathname, search } = new URL(url);
  const basicCredentials = Object.values(headers).flatMap((value) =>
    /^basic /i.test(value) ? [Buffer.from(value.slice('basic '.length), 'base64').toString()] : [],
  );
  const values = [pathname, search, decodePercents(pathname), decodePercents(search), ...Object.values(headers)];
  const fields = [...values, ...basicCredentials].flatMap((value) => [value, ...value.split(/[\s/?&=:;,]+/)]);
  const variants = fields.flatMap((field) => [field, encodeURIComponent(field), ...field.split(/[^\p{L}\d]+/u)]);
  return [url, hostname, ...variants]
    .filter((secret) => secret.length >= 4 && !publicWordPattern.test(secret))
    .toSorted((a, b) => b.length - a.length);
}
