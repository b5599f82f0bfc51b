/** A client of `GET /api/v1/events` that reads server-sent events. */
import { readServerSentEvents } from '../../src/common/server-sent-events.ts';

export interface HeardEvent {
  readonly id: string;
  readonly data: {
    readonly index: number;
    readonly spans: number;
    readonly errors: number;
    readonly services: readonly string[];
    readonly traceIds: readonly string[];
  };
}

export interface Heard {
  /** The last id that the node told; with or without an event. */
  readonly place: string;
  /** null: the node only told the place. */
  readonly event: HeardEvent | null;
}

/** Rejects with the status if the node refuses, and when the connection breaks. Ends when the node ends the stream. */
export async function* listen(url: string, { after, signal }: { after?: string; signal?: AbortSignal } = {}) {
  const headers = { accept: 'text/event-stream', ...(after === undefined ? {} : { 'last-event-id': after }) };
  const answer = await fetch(url, { headers, signal: signal ?? null });
  if (answer.status !== 200 || answer.body === null) throw new Error(`${answer.status} ${await answer.text()}`);
  for await (const { id, data } of readServerSentEvents(answer.body)) {
    const heard: Heard = { place: id, event: data === null ? null : (JSON.parse(data) as HeardEvent) };
    yield heard;
  }
}
