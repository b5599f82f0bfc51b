/** Describes what a client can rely on in a response: its fields, their types, and Quorate's headers. */
import { readServerSentEvents } from '../../src/common/server-sent-events.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';

/** Objects whose keys are data, such as service names. */
const mapFields: readonly string[] = ['asked', 'onDiskMicros', 'processes', 'serviceStats', 'tags'];
/** These parts of the OpenAPI document describe the other routes, whose own responses are recorded. */
const opaquePaths: readonly string[] = ['.paths', '.components'];

/** Yields a line for each field of a JSON value, such as `members[].id: string`. */
export function* describeFields(value: unknown, path = ''): Generator<string, void, void> {
  if (Array.isArray(value)) {
    if (value.length === 0) yield `${path.replace(/^\./, '')}[]: nothing`;
    for (const child of value) yield* describeFields(child, `${path}[]`);
  } else if (typeof value === 'object' && value !== null && !opaquePaths.includes(path)) {
    const isMap = mapFields.some((name) => path.endsWith(name));
    for (const [name, child] of Object.entries(value)) yield* describeFields(child, `${path}.${isMap ? '*' : name}`);
  } else yield `${path.replace(/^\./, '')}: ${value === null ? 'null' : typeof value}`;
}

/** Sends a request, and returns a line for each header and field of the response, prefixed with the status. */
export async function describeResponse(url: string, request: RequestInit = {}): Promise<string[]> {
  const response = await fetch(url, { ...request, signal: AbortSignal.timeout(hangTimeoutMs) });
  const headers = [...response.headers.keys()].filter((name) => /^(quorate-.*|link|retry-after)$/.test(name));
  const type = response.headers.get('content-type') ?? '';
  const value = type.includes('event-stream') ? await readFirstEvent(response) : await response.text();
  const fields = /json|event-stream/.test(type) ? [...describeFields(JSON.parse(value))] : [type.replace(/;.*/, '')];
  return [...headers.map((name) => `header ${name}`), ...fields].map((line) => `${response.status} ${line}`);
}

/** Returns the data of the first server-sent event that has any. */
async function readFirstEvent({ body }: Response): Promise<string> {
  for await (const { data } of readServerSentEvents(body ?? new ReadableStream())) if (data !== null) return data;
  throw new Error('the stream ended without a message');
}
