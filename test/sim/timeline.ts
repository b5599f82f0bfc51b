/**
 * Renders a run in the Trace Event Format, which chrome://tracing and ui.perfetto.dev can open. Each node and each
 * client has a row. A node's row shows its role and term, its faults, and its messages. An arrow links each sent
 * message to its delivery.
 */
import { type TimedEvent, formatEvent } from './journal.ts';

export interface TimelineOptions {
  readonly seed: number;
  readonly events: readonly TimedEvent[];
  /** The violation that ended the run. */
  readonly verdict?: string;
}

/** A trace event. Times are whole microseconds, and a slice with zero duration marks an instant. */
interface Slice {
  readonly name: string;
  readonly cat: TimedEvent['kind'];
  readonly ph: 'X';
  readonly pid: number;
  readonly tid: number;
  readonly ts: number;
  readonly dur: number;
  /** A color name known to chrome://tracing. Perfetto derives colors from `name` instead. */
  readonly cname?: string | undefined;
  /** ID of the arrow that starts or ends here. */
  readonly bind_id?: number;
  readonly flow_out?: boolean;
  readonly flow_in?: boolean;
}

interface SliceOptions extends Pick<Slice, 'cname' | 'bind_id' | 'flow_in' | 'flow_out'> {
  /** Defaults to the event's time. */
  readonly fromMs?: number;
  /** Omitted for an instant. */
  readonly toMs?: number;
}

const colors: Readonly<Record<string, string>> = {
  leader: 'good',
  candidate: 'bad',
  'pre-candidate': 'yellow',
  follower: 'grey',
  starting: 'olive',
  paused: 'white',
  down: 'black',
  ok: 'good',
  unknown: 'yellow',
  refused: 'terrible',
};

const pid = 1;

export function renderTimeline({ seed, events, verdict }: TimelineOptions): string {
  const endMs = events.at(-1)?.timeMs ?? 0;
  const nodes = events.flatMap((event) => (event.kind === 'state' ? [event.node] : []));
  const clients = events.flatMap((event) => (event.kind === 'client' ? [event.client] : []));
  const rows = ['faults', ...sortUnique(nodes), ...sortUnique(clients)];
  const slices: Slice[] = [];
  for (const [index, event] of events.entries()) {
    const { kind: cat, timeMs } = event;
    const add = (row: string, name: string, { fromMs = timeMs, toMs = fromMs, ...fields }: SliceOptions = {}): void => {
      const ts = toUs(fromMs);
      slices.push({ name, cat, ph: 'X', pid, tid: rows.indexOf(row) + 1, ts, dur: toUs(toMs) - ts, ...fields });
    };
    const text = formatEvent(event);
    switch (event.kind) {
      case 'state': {
        const { node, state, term } = event;
        const next = events.slice(index + 1).find((later) => later.kind === 'state' && later.node === node);
        const name = term === 0 ? state : `${state}, term ${term}`;
        add(node, name, { toMs: next?.timeMs ?? endMs, cname: colors[state] });
        break;
      }
      case 'client': {
        const { client, action, node, outcome, startMs } = event;
        const name = `${action} through ${node}: ${outcome}`;
        add(client, name, { fromMs: startMs, toMs: timeMs, cname: colors[outcome] });
        break;
      }
      case 'message': {
        const { from, to, sentMs } = event;
        // chrome://tracing does not draw an arrow whose ID is 0.
        const arrowId = index + 1;
        if (sentMs !== null) add(from, text, { fromMs: sentMs, bind_id: arrowId, flow_out: true });
        add(to, text, sentMs === null ? {} : { bind_id: arrowId, flow_in: true });
        break;
      }
      case 'fault':
        for (const row of ['faults', ...event.nodes]) add(row, text);
        break;
      case 'note': {
        const words = text.split(/\W+/);
        const mentionedRows = rows.filter((row) => words.includes(row));
        for (const row of mentionedRows.length === 0 ? ['faults'] : mentionedRows) add(row, text);
        break;
      }
    }
  }
  // Longer slices first, so that a node's state precedes the events nested in it.
  slices.sort((a, b) => a.ts - b.ts || b.dur - a.dur);
  const title = `seed ${seed}${verdict === undefined ? '' : ' failed'}`;
  const rowMetadata = rows.flatMap((name, index) => [
    { name: 'thread_name', ph: 'M', pid, tid: index + 1, args: { name } },
    { name: 'thread_sort_index', ph: 'M', pid, tid: index + 1, args: { sort_index: index } },
  ]);
  // A global instant event is drawn as a line across all rows.
  const violation = verdict === undefined ? [] : [{ name: verdict, ph: 'i', s: 'g', pid, tid: 1, ts: toUs(endMs) }];
  return JSON.stringify({
    traceEvents: [
      { name: 'process_name', ph: 'M', pid, args: { name: title } },
      ...rowMetadata,
      ...slices,
      ...violation,
    ],
  });
}

const toUs = (ms: number): number => Math.round(ms * 1_000);

function sortUnique(names: readonly string[]): string[] {
  return [...new Set(names)].sort((a, b) => a.localeCompare(b, 'en', { numeric: true }));
}
