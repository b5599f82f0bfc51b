/** What a client can rely on in an answer: the fields and their types, and the headers of Quorate. */
import { readServerSentEvents } from '../../src/common/server-sent-events.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';

/** Objects whose keys are data, such as the names of services. */
const maps: readonly string[] = ['asked', 'onDiskMicros', 'processes', 'serviceStats', 'tags'];
/** These parts of the OpenAPI document describe the other routes, whose own responses are recorded. */
const opaque: readonly string[] = ['.paths', '.components'];

/** A line for each field of a JSON value, such as `members[].id: string`. */
export function* fieldsOf(value: unknown, at = ''): Generator<string, void, void> {
  if (Array.isArray(value)) {
    if (value.length === 0) yield `${at.replace(/^\./, '')}[]: nothing`;
    for (const one of value) yield* fieldsOf(one, `${at}[]`);
  } else if (typeof value === 'object' && value !== null && !opaque.includes(at)) {
    const isMap = maps.some((name) => at.endsWith(name));
    for (const [name, one] of Object.entries(value)) yield* fieldsOf(one, `${at}.${isMap ? '*' : name}`);
  } else yield `${at.replace(/^\./, '')}: ${value === null ? 'null' : typeof value}`;
}

/** Sends a request, and returns the lines of its answer, each with the status. */
export async function linesOfAnswer(url: string, request: RequestInit = {}): Promise<string[]> {
  const answer = await fetch(url, { ...request, signal: AbortSignal.timeout(hangTimeoutMs) });
  const headers = [...answer.headers.keys()].filter((name) => /^(quorate-.*|link|retry-after)$/.test(name));
  const type = answer.headers.get('content-type') ?? '';
  const value = type.includes('event-stream') ? await firstEvent(answer) : await answer.text();
  const fields = /json|event-stream/.test(type) ? [...fieldsOf(JSON.parse(value))] : [type.replace(/;.*/, '')];
  return [...headers.map((name) => `header ${name}`), ...fields].map((line) => `${answer.status} ${line}`);
}

/** The data of the first message that has any. */
async function firstEvent({ body }: Response): Promise<string> {
  for await (const { data } of readServerSentEvents(body ?? new ReadableStream())) if (data !== null) return data;
  throw new Error('the stream ended without a message');
}
