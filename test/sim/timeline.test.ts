/** A timeline contains every event of a run, in a format that trace viewers accept. */
import { expect, test } from 'vitest';
import { asNodeId } from '../../src/raft/types.ts';
import { type TimedEvent, formatEvent } from './journal.ts';
import { simulate } from './simulation.ts';
import { renderTimeline, type TimelineOptions } from './timeline.ts';

/** An event in Chrome's Trace Event Format. `tid` is the row, and `ph: 'M'` marks metadata such as a row's name. */
interface TraceEvent {
  readonly name: string;
  readonly cat?: string;
  readonly ph: string;
  readonly tid: number;
  readonly ts: number;
  readonly dur?: number;
  readonly bind_id?: number;
  readonly flow_out?: boolean;
  readonly args?: { readonly name?: string };
}

function renderAndParse(options: TimelineOptions): { rows: Map<number, string | undefined>; slices: TraceEvent[] } {
  const { traceEvents } = JSON.parse(renderTimeline(options)) as { traceEvents: TraceEvent[] };
  const names = traceEvents.filter(({ name }) => name === 'thread_name');
  return {
    rows: new Map(names.map(({ tid, args }) => [tid, args?.name])),
    slices: traceEvents.filter(({ ph }) => ph !== 'M'),
  };
}

test('has a row for each node and client, shows a message at its sender and receiver, and ends with the violation', () => {
  const [n1, n2] = [asNodeId('n1'), asNodeId('n2')];
  const events: TimedEvent[] = [
    { kind: 'state', node: n2, state: 'down', term: 0, timeMs: 0 },
    { kind: 'state', node: n1, state: 'candidate', term: 2, timeMs: 0 },
    { kind: 'state', node: n1, state: 'leader', term: 2, timeMs: 1 },
    { kind: 'fault', action: '#1 isolate', nodes: [n2], timeMs: 2 },
    { kind: 'message', from: n1, to: n2, name: 'append', sentMs: 1.5, timeMs: 4 },
    { kind: 'note', text: 'stopped n2: its disk is full', timeMs: 4.5 },
    { kind: 'client', client: 'client 1', node: 'n1', action: 'write', startMs: 3, outcome: 'ok', timeMs: 5 },
  ];
  const { rows, slices } = renderAndParse({ seed: 1, events, verdict: 'R7: a write is lost' });
  expect(slices.map(({ tid, ts, dur, name }) => `${rows.get(tid)} ${ts}+${dur ?? 0} ${name}`)).toEqual([
    'n2 0+5000 down',
    'n1 0+1000 candidate, term 2',
    'n1 1000+4000 leader, term 2',
    'n1 1500+0 n1>n2 append',
    'faults 2000+0 fault #1 isolate n2',
    'n2 2000+0 fault #1 isolate n2',
    'client 1 3000+2000 write through n1: ok',
    'n2 4000+0 n1>n2 append',
    'n2 4500+0 stopped n2: its disk is full',
    'faults 5000+0 R7: a write is lost',
  ]);
  const [sent, arrived] = slices.filter(({ name }) => name === 'n1>n2 append');
  expect(sent).toMatchObject({ flow_out: true, bind_id: arrived?.bind_id });
});

test('includes every event of a run, on a known row and in time order', async () => {
  const { events } = await simulate({ seed: 3, faultMs: 3_000, keepEvents: true });
  const { rows, slices } = renderAndParse({ seed: 3, events });
  const getSlices = (kind: string): TraceEvent[] => slices.filter(({ cat }) => cat === kind);
  for (const kind of ['state', 'client'])
    expect(getSlices(kind)).toHaveLength(events.filter((event) => event.kind === kind).length);
  const seen = new Set(slices.map(({ ts, name }) => `${ts} ${name}`));
  const textEvents = events.filter(({ kind }) => kind !== 'state' && kind !== 'client');
  expect(textEvents.filter((event) => !seen.has(`${Math.round(event.timeMs * 1_000)} ${formatEvent(event)}`))).toEqual(
    [],
  );
  expect(slices.filter(({ tid }) => !rows.has(tid))).toEqual([]);
  expect(slices.map(({ ts }) => ts)).toEqual(slices.map(({ ts }) => ts).sort((a, b) => a - b));
});
