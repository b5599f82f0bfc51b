/** Tests the search for spans that link to a span. */
import { afterEach, expect, test, vi } from 'vitest';
import { fetchIncomingLinks } from '../../../ui/trace/links/linked-spans.ts';

afterEach(() => vi.unstubAllGlobals());

test.each([
  ['is complete', 1, 1, {}, false],
  ['reaches the trace limit', 20, 1, {}, true],
  ['omits spans of a trace', 1, 5, {}, true],
  ['times out', 1, 1, { 'quorate-gaps': 'not-searched; reason=time' }, true],
])('reports whether links may be missing if the search %s', async (_, length, matched, headers, isPartial) => {
  const spanSets = [{ matched, spans: [{ spanID: 'b1', startTimeUnixNano: '1000000' }] }];
  const traces = Array.from({ length }, () => ({ traceID: 'a1', spanSets }));
  vi.stubGlobal('fetch', async () => Response.json({ traces }, { headers }));
  const query = { traceId: 'a2', spanId: 'b2', fromMs: 0, toMs: 1_000 };
  expect(await fetchIncomingLinks(query, new AbortController().signal)).toMatchObject({ isPartial });
});
