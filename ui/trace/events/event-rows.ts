/** Orders and describes the events of a trace for the event list. */
import { bodyKey, severityKey, severityLevelKey } from '../../../src/otlp/logs/stored-record.ts';
import { describeException } from '../../../src/otlp/span-outcome.ts';
import type { SpanEvent } from '../span-details.ts';
import type { Trace } from '../trace.ts';

export interface EventRow {
  readonly span: number;
  /** The index among the events of the span. */
  readonly index: number;
  /** Since the start of the trace, with the span's clock skew adjustment. */
  readonly timeNs: number;
  readonly level: number;
}

/** Returns all events in chronological order. */
export function listEventRows({ order, firstEvent, eventOffsetNs, eventLevel, startNs }: Trace): EventRow[] {
  const rows: EventRow[] = [];
  for (const span of order) {
    const first = firstEvent[span] as number;
    for (let event = first; event < (firstEvent[span + 1] as number); event += 1) {
      const timeNs = (startNs[span] as number) + (eventOffsetNs[event] as number);
      rows.push({ span, index: event - first, timeNs, level: eventLevel[event] as number });
    }
  }
  return rows.sort((a, b) => a.timeNs - b.timeNs);
}

/** The details panel shows the full text. */
const maxTextLength = 400;
const headlineKeys = new Set([bodyKey, severityKey, severityLevelKey]);

export interface EventSummary {
  /** The severity, or else the kind of event. */
  readonly label: string;
  readonly message: string;
  /** The attributes that are not part of the label or the message. */
  readonly attributes: string;
}

export function summarizeEvent({ name, isException, attributes }: SpanEvent): EventSummary {
  const values = new Map(attributes.map(({ key, value }) => [key, value]));
  const parts = [
    name === 'log' || name === 'exception' ? '' : name,
    values.get(bodyKey),
    describeException({ attributes: [...values] }, []),
  ];
  return {
    label: isException ? '▲ Exception' : values.get(severityKey) || (name === 'log' ? 'Log' : 'Event'),
    message: (parts.filter(Boolean).join(' · ') || name || '(no name)').slice(0, maxTextLength),
    attributes: attributes
      .filter(({ key }) => !headlineKeys.has(key) && !key.startsWith('exception.'))
      .map(({ key, value }) => `${key}=${value.slice(0, maxTextLength)}`)
      .join(' ')
      .slice(0, maxTextLength),
  };
}
