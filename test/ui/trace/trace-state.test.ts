/** Tests how user actions change the state of the trace viewer. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { navigate, currentLocation } from '../../../ui/router.ts';
import type { TraceSource } from '../../../ui/trace/worker-protocol.ts';
import { toastMessage } from '../../../ui/shell/clipboard.ts';
import { analyzeTrace } from '../../../ui/trace/analyze-trace.ts';
import { TraceState } from '../../../ui/trace/trace-state.ts';
import { formatCall } from '../../../ui/trace/trace.ts';
import { createColumns, type SpanSpec } from './fixtures.ts';

const source: TraceSource = {
  ...{ node: 'n1', mode: 'cp', isLinearizable: true },
  ...{ askedMs: 0, hasExpired: false, unsettled: '' },
};
let state: TraceState;
beforeEach(() => {
  vi.stubGlobal('history', { replaceState: () => undefined, pushState: () => undefined });
  navigate('/ui/trace/1');
});
afterEach(() => {
  state.close();
  vi.unstubAllGlobals();
});

function open(...spans: readonly SpanSpec[]): void {
  const unused = async (): Promise<never> => Promise.reject(new Error('unexpected request to the worker'));
  state = new TraceState('1', {
    getDetails: unused,
    find: unused,
    getAgentRun: async () => null,
    close: () => undefined,
  });
  state.setTrace({ ...analyzeTrace(createColumns(spans), source, true), title: '' });
}

/** Returns the span rows, without gap rows. The selected row is prefixed with an asterisk. */
const getVisibleRows = (): string[] => {
  const [trace, rows] = [state.loaded.value?.trace, state.rows.value];
  if (trace === undefined || rows === null) return [];
  return rows.span.flatMap((span, row) => {
    const size = rows.size[row] ?? 0;
    const star = row === state.cursor.value ? '*' : '';
    return size === 0 ? [] : [`${star}${formatCall(trace, span)}${size === 1 ? '' : ` ×${size}`}`];
  });
};

const order = { id: 1, from: 0, to: 100, name: 'order' };
const bank = { id: 2, parent: 1, from: 10, to: 90, name: 'bank', failed: true };
const debit = { id: 3, parent: 2, from: 60, to: 80, name: 'debit', failed: true };
const mail = { id: 4, parent: 1, from: 92, to: 93, name: 'mail' };

test('lets a filter hide the selected span, but reveals a span that is selected afterward', () => {
  open(order, bank, debit, mail);
  state.select(3);
  state.toggleFilter('errors');
  expect(getVisibleRows()).toEqual(['order', 'bank', 'debit']);
  // The selection is restored when the filter is turned off.
  state.toggleFilter('errors');
  expect(getVisibleRows()).toEqual(['order', 'bank', 'debit', '*mail']);
  state.toggleFilter('errors');
  state.select(3);
  expect(getVisibleRows()).toEqual(['order', 'bank', 'debit', '*mail']);
});

test('jumps to the root cause first, and then through the other errors', () => {
  open(order, bank, debit, mail);
  state.selectNextError(1);
  expect(state.selectedSpan.value).toBe(2);
  state.selectNextError(1);
  expect(state.selectedSpan.value).toBe(1);
  state.select(3);
  state.selectNextError(1);
  expect(state.selectedSpan.value).toBe(2);
});

test('regroups repeated calls even if one of them is selected', () => {
  const read = (id: number): SpanSpec => ({ id, parent: 1, from: id, to: id + 1, name: 'read' });
  open(order, read(5), read(6), read(7), { id: 8, parent: 6, from: 6, to: 7, name: 'disk' });
  expect(getVisibleRows()).toEqual(['order', 'read ×3']);
  state.toggleGroups();
  expect(getVisibleRows()).toEqual(['order', 'read', 'read', 'disk', 'read']);
  state.select(4);
  state.toggleGroups();
  expect(getVisibleRows()).toEqual(['order', '*read ×3']);
});

test('moves the cursor through spans that share an ID', () => {
  open(order, bank, { ...bank, from: 20, name: 'retry' }, mail);
  state.select(1);
  state.moveCursor(1);
  expect(getVisibleRows()).toEqual(['order', 'bank', '*retry', 'mail']);
  state.moveCursor(1);
  expect(getVisibleRows()).toEqual(['order', 'bank', 'retry', '*mail']);
});

test('reveals a linked group that is inside a collapsed group', () => {
  navigate('/ui/trace/1?group=0000000000000005');
  open(order, ...[2, 3, 4].map((id) => ({ ...bank, id })), ...[5, 6, 7].map((id) => ({ ...debit, id })));
  expect(getVisibleRows()).toEqual(['order', 'bank ×3', 'bank', '*debit ×3', 'bank', 'bank']);
});

test('shows only the spans that overlap the selected time range', () => {
  open(order, bank, debit, mail);
  state.select(3);
  state.showRange({ from: 20e6, to: 50e6 });
  expect(getVisibleRows()).toEqual(['order', 'bank']);
  expect(currentLocation.value.parameters).toMatchObject({ from: '20000000', to: '50000000' });
  const rows = state.rows.value;
  state.select(1);
  expect(state.rows.value).toBe(rows);
  state.select(3);
  expect(getVisibleRows()).toEqual(['order', 'bank', 'debit', '*mail']);
});

test('defers filtering rows until zooming has stopped', () => {
  vi.useFakeTimers();
  open(order, bank, debit, mail);
  state.zoom(0.1, 5e6);
  expect([state.isZoomed.value, getVisibleRows().length]).toEqual([true, 4]);
  vi.runAllTimers();
  expect(getVisibleRows()).toEqual(['order', 'bank']);
  vi.useRealTimers();
});

test('refits the time axis when clock skew correction is toggled', () => {
  open({ ...order, kind: 3 }, { id: 9, parent: 1, from: 9_000, to: 9_050, service: 'ahead', kind: 2 });
  expect(state.range.value).toEqual({ from: 0, to: 100e6 });
  state.showRange({ from: 0, to: 10e6 });
  state.toggleSkew();
  expect(state.range.value).toEqual({ from: 0, to: 9_050e6 });
  state.toggleSkew();
  expect(state.range.value).toEqual({ from: 0, to: 100e6 });
});

test('explains what is missing when an action is not yet possible', () => {
  open(order, bank, debit, mail);
  state.toggleFilter('matches');
  expect(getVisibleRows()).toHaveLength(4);
  expect(toastMessage.value).toContain('enter a search term');
  state.zoomToSelection();
  expect(toastMessage.value).toBe('Select a span first.');
});
