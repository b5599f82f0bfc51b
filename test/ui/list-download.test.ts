/** A download of the search results has all of them, or else is marked or not saved. */
import { afterEach, describe, expect, test, vi } from 'vitest';
import { downloadState } from '../../ui/shared/download.tsx';
import { downloadList } from '../../ui/views/traces/list-download.ts';
import type { SearchCriteria } from '../../ui/views/traces/search.ts';

afterEach(() => {
  vi.unstubAllGlobals();
  vi.restoreAllMocks();
});

const criteria = { q: '', from: '1', to: '9', over: null, upTo: null, order: 'newest', columns: '' } as const;
const trace = { traceId: 'a', startNs: '1', rankNs: '1', matches: 1, matching: [{ startNs: '1' }] };

/** Each page is the lines of one response. The name is empty if no file was saved. */
async function download(changes: Partial<SearchCriteria>, format: 'csv' | 'json', ...pages: (readonly object[])[]) {
  const [link, paths] = [{ download: '', click: () => undefined }, [] as string[]];
  const createUrl = vi.spyOn(URL, 'createObjectURL').mockReturnValue('blob:');
  vi.stubGlobal('document', { createElement: () => link });
  vi.stubGlobal('fetch', async (path: string) => {
    const lines = pages[paths.push(path) - 1] ?? [];
    return new Response(lines.map((line) => `${JSON.stringify(line)}\n`).join(''));
  });
  await downloadList({ ...criteria, ...changes }, format);
  const blob = createUrl.mock.calls[0]?.[0] as Blob | undefined;
  return {
    name: link.download,
    paths,
    text: Buffer.from((await blob?.arrayBuffer()) ?? new ArrayBuffer(0)).toString(),
  };
}

describe.each([false, true])('with isSpanList %s', (isSpanList) => {
  test('follows all pages, also after one that timed out', async () => {
    const traces = Array.from({ length: 1_000 }, () => trace);
    const pages = [[{ traces, next: 'second', truncated: true }], [{ traces: traces.slice(500), next: null }]];
    const { name, text, paths } = await download({ isSpanList }, 'json', ...pages);
    expect(name).not.toContain('incomplete');
    expect(JSON.parse(text)).toHaveLength(1_500);
    expect(paths[1]).toContain('after=second');
  });

  test.each([
    { truncated: true },
    { gaps: ['expired'] },
    { skippedFiles: [{ name: 'a.parquet', problem: 'cold', reason: '' }] },
  ])('marks the name and the last line of a file whose search ends with %j', async (trailer) => {
    const { name, text } = await download({ isSpanList }, 'json', [{ traces: [trace], next: null, ...trailer }]);
    expect([name, text]).toEqual([
      expect.stringContaining('incomplete'),
      expect.stringMatching(/INCOMPLETE EXPORT.*\n$/),
    ]);
  });

  test('saves nothing if a response lacks its last line', async () => {
    expect((await download({ isSpanList }, 'json', [trace])).name).toBe('');
    expect(downloadState.value).toEqual({ message: expect.stringContaining('failed') });
  });
});

describe('the CSV of a span list', () => {
  const [spanList, part] = [
    { isSpanList: true, columns: 'cents' },
    { isPart: true, progress: {}, data: 'cents\r\n-400\r\n' },
  ];

  test('is an export with an exclusive end, the chosen columns and a byte order mark', async () => {
    const { text, paths } = await download(spanList, 'csv', [part, { isComplete: true, warnings: [] }]);
    expect(text).toBe('\uFEFFcents\r\n-400\r\n');
    expect(paths).toEqual([expect.stringMatching(/^\/api\/v1\/export\/spans\?.*&to=9&.*&column=cents$/)]);
  });

  test('is marked if the export is incomplete, and not saved if it is interrupted', async () => {
    expect((await download(spanList, 'csv', [part, { isComplete: false, warnings: [] }])).name).toContain('incomplete');
    expect((await download(spanList, 'csv', [part])).name).toBe('');
  });
});
