/** Tests progress, unfinished results, cancellation and polling of long queries. */
import { h } from 'preact';
import { expect, onTestFinished, test, vi } from 'vitest';
import { getLongJson } from '../../ui/long-query.ts';
import { QueryProgress } from '../../ui/shared/query-progress.tsx';
import { useLongQuery } from '../../ui/shared/use-long-query.ts';
import { ExceptionsView } from '../../ui/views/exceptions/exceptions.tsx';
import { ServiceView } from '../../ui/views/services/service.tsx';
import { ServicesView } from '../../ui/views/services/services.tsx';
import {
  cancelLongPage,
  clearSearch,
  currentSearch,
  loadNextPage,
  retrySearch,
  startSearch,
} from '../../ui/views/traces/search.ts';
import { UsageView } from '../../ui/views/usage/usage.tsx';
import { createPage } from './render.ts';

const progressLine = { isPart: true, progress: { fraction: 0.4, remainingMs: 9_000 } };
const partialLine = { ...progressLine, partial: { count: 3 } };

/** Long queries stay open until the test ends them. All other requests get `shortResponse`. */
function createStreamingPage(shortResponse: object | null = null) {
  const streams = new Set<ReadableStreamDefaultController<Uint8Array>>();
  let startedCount = 0;
  const page = createPage(({ searchParams }, signal) => {
    if (searchParams.get('timeout') !== 'max') return shortResponse;
    startedCount += 1;
    return new ReadableStream<Uint8Array>({
      start(stream) {
        streams.add(stream);
        signal?.addEventListener('abort', () => streams.delete(stream) && stream.error(signal.reason));
      },
    });
  });
  const send = (line: object, isLast = !('isPart' in line)) =>
    page.settleAfter(() => {
      for (const stream of streams) {
        stream.enqueue(new TextEncoder().encode(`${JSON.stringify(line)}\n`));
        if (isLast && streams.delete(stream)) stream.close();
      }
    });
  return { ...page, send, countQueries: () => ({ started: startedCount, running: streams.size }) };
}

function Counter({ q }: { readonly q: string }) {
  const query = useLongQuery<{ count: number }>(
    q,
    (control, onPartial) => getLongJson('/count', { q }, control, onPartial),
    {
      pollIntervalMs: 30_000,
      keepsPrevious: true,
    },
  );
  return h('p', {}, h(QueryProgress, { queries: [query] }), `Count: ${query.value?.count}`);
}

test.each([
  ['services', h(ServicesView, {})],
  ['service', h(ServiceView, { path: { name: 'cart' } })],
  ['exceptions', h(ExceptionsView, {})],
  ['usage', h(UsageView, { kind: 'model' })],
])('the %s view shows progress, and stops its queries on Cancel and on navigation', async (_, view) => {
  const page = createStreamingPage();
  await page.show(view);
  expect(await page.send(progressLine)).toContain('40%, about 9 s left');
  expect(await page.click('Cancel')).toContain('cancelled');
  expect(page.countQueries().running).toBe(0);
  expect(await page.click('Run again')).not.toContain('cancelled');
  expect(page.countQueries().running).toBeGreaterThan(0);
  await page.show(null);
  expect(page.countQueries().running).toBe(0);
});

test('claims that no service sent spans only in the final result', async () => {
  const page = createStreamingPage();
  const rates = { fromMs: 0, stepMs: 60_000, series: [], summarisedFrom: null };
  await page.show(h(ServicesView, {}));
  expect(await page.send({ ...progressLine, partial: rates })).toContain('No spans counted');
  expect(await page.send(rates)).toContain('No services');
});

test.each([
  [{ count: 7 }, /^Count: 7$/],
  [{ error: { code: 'unavailable', message: 'query timed out' } }, /failed.*unfinished.*Count: 3/],
  [partialLine, /failed.*unfinished.*Count: 3/],
])('after a stream that ends with %j, shows %s', async (lastLine, expected) => {
  const page = createStreamingPage();
  await page.show(h(Counter, { q: 'a' }));
  expect(await page.send(partialLine)).toMatch(/unfinished.*Count: 3/);
  expect(await page.send(lastLine, true)).toMatch(expected);
});

test('labels the previous result if the next query is cancelled', async () => {
  const page = createStreamingPage();
  await page.show(h(Counter, { q: 'a' }));
  await page.send({ count: 7 });
  await page.show(h(Counter, { q: 'b' }));
  await page.send(progressLine);
  expect(await page.click('Cancel')).toMatch(/previous query.*Count: 7/);
});

test('polls neither a running nor a cancelled query, and a slow one less often', async () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval', 'Date'] });
  onTestFinished(() => void vi.useRealTimers());
  const page = createStreamingPage();
  const countAfter = async (seconds: number) => {
    await page.settleAfter(() => void vi.advanceTimersByTime(1_000 * seconds));
    return page.countQueries();
  };
  await page.show(h(Counter, { q: 'a' }));
  expect(await countAfter(100)).toEqual({ started: 1, running: 1 });
  await page.send({ count: 7 });
  expect(await countAfter(999)).toEqual({ started: 1, running: 0 });
  expect(await countAfter(1)).toEqual({ started: 2, running: 1 });
  expect(await page.send(partialLine)).toContain('Count: 7');
  await page.click('Cancel');
  expect(await countAfter(9_999)).toEqual({ started: 2, running: 0 });
});

test.each([
  [0, 'unavailable'],
  [0.4, 'cut-off'],
])('reports a query that becomes unavailable at progress %d with the code %s', async (fraction, code) => {
  const page = createStreamingPage();
  const outcome = getLongJson('/count', {}, new AbortController()).catch((error: unknown) => error);
  await page.send({ isPart: true, progress: { fraction, remainingMs: null } });
  await page.send({ error: { code: 'unavailable', message: 'timed out' } });
  expect(await outcome).toMatchObject({ code });
});

const criteria = { q: 'error', from: null, to: null, over: null, upTo: null, order: 'newest', columns: '' } as const;

test('does not request the chart again when the trace list is retried', async () => {
  vi.useFakeTimers({ toFake: ['Date'], now: 1 });
  onTestFinished(() => void vi.useRealTimers());
  onTestFinished(clearSearch);
  const page = createStreamingPage();
  await page.settleAfter(() => startSearch(criteria));
  vi.setSystemTime(2);
  await page.settleAfter(retrySearch);
  expect(currentSearch.value).toMatchObject({ requestedAtMs: 2, chartRequestedAtMs: 1 });
});

test('continues a search that timed out by itself, as a long query which can be cancelled', async () => {
  const page = createStreamingPage({ searchedTo: '1', next: 'a', truncated: true });
  onTestFinished(clearSearch);
  await page.settleAfter(() => startSearch(criteria));
  await page.send(progressLine);
  expect(currentSearch.value?.progress).toEqual(progressLine.progress);
  await page.settleAfter(cancelLongPage);
  expect(page.countQueries()).toEqual({ started: 1, running: 0 });
  await page.settleAfter(loadNextPage);
  await page.send({ traces: [{ traceId: 'a1' }], searchedTo: null, next: null });
  expect(currentSearch.value).toMatchObject({ traces: [{ traceId: 'a1' }], trailer: { next: null }, progress: null });
});

test('repeats a list of the longest traces as a long query if it timed out', async () => {
  const page = createStreamingPage({ searchedTo: null, next: null, truncated: true });
  onTestFinished(clearSearch);
  await page.settleAfter(() => startSearch({ ...criteria, order: 'longest' }));
  await page.send({ traces: [{ traceId: 'a1' }], searchedTo: null, next: null, truncated: true });
  expect(currentSearch.value).toMatchObject({ traces: [{ traceId: 'a1' }], isLoading: false });
  expect(page.countQueries().started).toBe(1);
});
