/**
 * Parses the files that list a receiver's URL, headers and signing secrets, and signs events as Standard Webhooks
 * specifies. Errors never quote the file.
 */
import { createHmac } from 'node:crypto';
import { diagnoseHeaderLines } from '../../config/header-lines.ts';
import type { Warn } from '../../config/settings.ts';
import type { BlockEvent } from '../../service/block-event.ts';

export interface WebhookTarget {
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
}

export interface SignedTarget extends WebhookTarget {
  /** Each one signs every request, so that a secret can be rotated. */
  readonly keys: readonly Buffer[];
}

const secretPrefix = 'whsec_';

export const splitLines = (content: string): string[] => content.split(/\r\n|\r|\n/).map((line) => line.trim());

/** The first line is the URL, and each further line is a header. */
export function parseWebhookTarget(allLines: readonly string[], warn: Warn): WebhookTarget {
  const [url = '', ...lines] = allLines.filter((line) => line !== '');
  const parsedUrl = /^https?:\/\//i.test(url) ? URL.parse(url) : null;
  if (parsedUrl === null) throw new Error('the first line must be a URL, such as https://chat.example/hooks/T0K3N');
  if (parsedUrl.username !== '' || parsedUrl.password !== '')
    throw new Error('the URL must not contain credentials: use an `Authorization: Basic ...` header instead');
  const headers = new Headers();
  for (const [index, line] of lines.entries()) {
    const [, name = '', value = ''] = /^([^\s:]+):\s*(\S.*)$/.exec(line) ?? [];
    try {
      headers.set(name, value);
    } catch {
      throw new Error(`header ${index + 1} is malformed: use the form \`Authorization: Bearer ...\``);
    }
  }
  const urlIndex = allLines.indexOf(url);
  if (/\s|[,;]https?:|\$\{/i.test(url)) warn(`line ${urlIndex + 1} is used literally as one URL`);
  for (const warning of diagnoseHeaderLines(allLines.with(urlIndex, ''))) warn(warning);
  return { url, headers: Object.fromEntries(headers) };
}

/**
 * A line that starts with `whsec_` is a signing secret. A line such as `Secret: whsec_...` is an error, so that it is not
 * sent as a header, except with `allowsSecretsInHeaders`, which `--change-webhook` sets.
 */
export function parseSignedTarget(content: string, warn: Warn, { allowsSecretsInHeaders = false } = {}): SignedTarget {
  const lines = splitLines(content);
  const isSecret = (line: string): boolean =>
    line.includes(secretPrefix) && !(allowsSecretsInHeaders && line.includes(':'));
  const keys = lines.flatMap((line, index) => {
    if (!isSecret(line)) return [];
    if (/^whsec_[A-Za-z\d+/]{32,}={0,2}$/.test(line)) return [Buffer.from(line.slice(secretPrefix.length), 'base64')];
    throw new Error(`line ${index + 1} must consist of ${secretPrefix} and at least 24 random bytes in base64`);
  });
  const otherLines = lines.map((line) => (isSecret(line) ? '' : line));
  return { ...parseWebhookTarget(otherLines, warn), keys };
}

export function signEvent(
  { url, headers, keys }: SignedTarget,
  { id, json }: BlockEvent,
  nowMs: number,
): WebhookTarget {
  const timestamp = String(Math.floor(nowMs / 1_000));
  const signatures = keys.map(
    (key) => `v1,${createHmac('sha256', key).update(`${id}.${timestamp}.${json}`).digest('base64')}`,
  );
  return {
    url,
    headers: {
      ...headers,
      'webhook-id': id,
      'webhook-timestamp': timestamp,
      ...(keys.length > 0 && { 'webhook-signature': signatures.join(' ') }),
    },
  };
}
