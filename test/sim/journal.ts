/**
 * The event log of a run. All events are hashed, to verify that two runs of a seed are identical. The most recent ones
 * are kept for failure reports, and optionally all of them for a timeline.
 */
import { createHash } from 'node:crypto';
import type { NodeId } from '../../src/raft/types.ts';

export type SimEvent =
  /** `sentMs` is null if the send time is unknown. */
  | {
      readonly kind: 'message';
      readonly from: NodeId;
      readonly to: NodeId;
      readonly name: string;
      readonly sentMs: number | null;
    }
  | { readonly kind: 'fault'; readonly action: string; readonly nodes: readonly NodeId[] }
  /** A node has changed its state: down, paused, starting, or a Raft role. */
  | { readonly kind: 'state'; readonly node: NodeId; readonly state: string; readonly term: number }
  | {
      readonly kind: 'client';
      readonly client: string;
      readonly node: string;
      readonly action: 'write' | 'read' | 'search' | 'count';
      readonly startMs: number;
      readonly outcome: 'ok' | 'unknown' | 'refused';
    }
  | { readonly kind: 'note'; readonly text: string };

export type TimedEvent = SimEvent & { readonly timeMs: number };

/** Formats an event for the trace hash, failure reports and the timeline. */
export function formatEvent(event: SimEvent): string {
  switch (event.kind) {
    case 'message':
      return `${event.from}>${event.to} ${event.name}`;
    case 'fault':
      return `fault ${event.action} ${event.nodes.join(' ')}`.trimEnd();
    case 'state':
      return `${event.node} ${event.state} in term ${event.term}`;
    case 'client':
      return `${event.client} ${event.action} through ${event.node}: ${event.outcome}, begun ${event.startMs.toFixed(3)}`;
    case 'note':
      break;
  }
  return event.text;
}

export interface JournalOptions {
  readonly nowMs: () => number;
  /** Receives each event as a line of verbose output. */
  readonly trace?: ((line: string) => void) | undefined;
  readonly keepEvents: boolean;
}

const maxLastLines = 60;
const hashChunkLength = 16_384;

export class Journal {
  readonly #options: JournalOptions;
  readonly #hash = createHash('sha256');
  /** Lines that have not been hashed yet. */
  #unhashed = '';
  readonly #lastLines: string[] = [];
  readonly #events: TimedEvent[] = [];

  constructor(options: JournalOptions) {
    this.#options = options;
  }

  /** The most recent events, formatted. */
  get lastLines(): readonly string[] {
    return this.#lastLines;
  }

  /** All events, or none unless `keepEvents` is set. */
  get events(): readonly TimedEvent[] {
    return this.#events;
  }

  add(event: SimEvent): void {
    const { nowMs, trace, keepEvents } = this.#options;
    const timeMs = nowMs();
    const line = `${timeMs.toFixed(3)} ${formatEvent(event)}`;
    this.#unhashed += line;
    if (this.#unhashed.length > hashChunkLength) this.#flushHash();
    this.#lastLines.push(line);
    if (this.#lastLines.length > maxLastLines) this.#lastLines.shift();
    if (keepEvents) this.#events.push({ ...event, timeMs });
    trace?.(line);
  }

  #flushHash(): void {
    this.#hash.update(this.#unhashed);
    this.#unhashed = '';
  }

  /** Writes a node's log line to the verbose output. It is not part of the hash. */
  log(line: string): void {
    this.#options.trace?.(`${this.#options.nowMs().toFixed(3)} ${line}`);
  }

  /** Returns the hash of all events. No event may be added afterward. */
  digest(): string {
    this.#flushHash();
    return this.#hash.digest('hex').slice(0, 16);
  }
}
