/** A client for the server-sent events of `GET /api/v1/events`. */
import { readServerSentEvents } from '../../src/common/server-sent-events.ts';

export interface CommitEvent {
  readonly id: string;
  readonly data: {
    readonly index: number;
    readonly spans: number;
    readonly errors: number;
    readonly services: readonly string[];
    readonly traceIds: readonly string[];
  };
}

export interface StreamMessage {
  /** The last event ID that the node sent, with or without an event. */
  readonly cursor: string;
  /** Null if the message only advances the cursor. */
  readonly event: CommitEvent | null;
}

/** Yields messages until the node closes the stream. Throws on an error status or a broken connection. */
export async function* streamEvents(url: string, { after, signal }: { after?: string; signal?: AbortSignal } = {}) {
  const headers = { accept: 'text/event-stream', ...(after === undefined ? {} : { 'last-event-id': after }) };
  const response = await fetch(url, { headers, signal: signal ?? null });
  if (response.status !== 200 || response.body === null) throw new Error(`${response.status} ${await response.text()}`);
  for await (const { id, data } of readServerSentEvents(response.body)) {
    const message: StreamMessage = { cursor: id, event: data === null ? null : (JSON.parse(data) as CommitEvent) };
    yield message;
  }
}
