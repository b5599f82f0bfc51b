/** Statistics and searches report in `Quorate-Gaps` what their own fields say about their coverage. */
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest';
import { fetchStatistics } from '../../../src/cli/client/fetch-statistics.ts';
import { SearchService } from '../../../src/service/searches.ts';
import { StatisticsService } from '../../../src/service/statistics.ts';
import { TestNode } from '../test-node.ts';

let node: TestNode;
beforeAll(async () => void (node = await TestNode.start()));
afterEach(() => {
  vi.restoreAllMocks();
  process.exitCode = undefined;
});
afterAll(() => node.stop());

type Reads = Record<string, (...request: unknown[]) => Promise<Record<string, object>>>;

/** Overrides fields of the method's result, or of one `part` of it. */
function inject(prototype: object, method: string, part: string | null, fields: object): void {
  const read = (prototype as Reads)[method] as Reads[string];
  vi.spyOn(prototype as Reads, method).mockImplementation(async function (this: unknown, ...request) {
    const result = await read.apply(this, request);
    return { ...result, ...(part === null ? fields : { [part]: { ...result[part], ...fields } }) };
  });
}

async function fetchGapsHeader(path: string): Promise<string | null> {
  const response = await fetch(`${node.url}/api/v1/${path}`);
  expect(response.status, await response.text()).toBe(200);
  return response.headers.get('quorate-gaps');
}

test.each([
  ['services', 'computeCallRates', { summarisedFrom: 1 }, 'time'],
  ['services/x/red', 'computeCallRates', { more: true }, 'limit'],
  ['services/x/operations', 'listOperations', { summarisedFrom: 1 }, 'time'],
  ['attributes', 'listAttributeNames', { more: true }, 'limit'],
  ['attributes/x/values', 'listAttributeValues', { sample: { blocks: 1, of: 2 } }, 'sample'],
  ['conditions', 'suggestConditions', { more: true }, 'limit'],
  ['map', 'readServiceMap', { more: true }, 'limit'],
  ['usual', 'computeBaselines', { summarisedFrom: 1 }, 'time'],
  ['groups?by=service', 'tabulateSpans', { completeFromMs: Infinity }, 'time'],
  ['traces/histogram', 'computeHistogram', { searchedTo: '1' }, 'time'],
])('/%s has a gap, and fails a command, if %s returns %j', async (path, method, fields, reason) => {
  inject(StatisticsService.prototype, method, 'result', fields);
  expect(await fetchGapsHeader(path)).toBe(`not-searched; reason=${reason}`);
  const stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  await fetchStatistics(node.url, `/api/v1/${path}`);
  expect([stderr.mock.calls.length, process.exitCode]).toEqual([1, 1]);
});

test.each([
  ['usage', 'aggregateUsage', null, { searchedToNs: 1n }, 'not-searched; reason=time'],
  ['traces/differences?failed=true', 'findDifferences', 'inside', { isComplete: false }, 'not-searched; reason=sample'],
  ['traces', 'readPage', 'end', { isTruncated: true, next: 'cursor' }, 'more-pages'],
  ['traces?order=oldest', 'withSearchView', null, { isTruncated: true }, 'not-searched; reason=search'],
  ['turns', 'withSearchView', null, { isTruncated: true }, 'not-searched; reason=search'],
])('/%s has a gap if %s ends early', async (path, method, part, fields, item) => {
  inject(SearchService.prototype, method, part, fields);
  expect(await fetchGapsHeader(path)).toBe(item);
});
