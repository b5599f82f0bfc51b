/** Tests that a download of the trace list reports an incomplete search. */
import { afterEach, describe, expect, test, vi } from 'vitest';
import { downloadList } from '../../ui/views/traces/list-download.ts';

afterEach(() => vi.unstubAllGlobals());

const criteria = { q: '', from: null, to: null, over: null, upTo: null, order: 'newest', columns: '' } as const;
const trace = { traceId: 'a', startNs: '1', matching: [{ startNs: '1' }] };

describe.each([false, true])('with isSpanList %s', (isSpanList) => {
  /** Returns the name of the saved file. */
  async function download(lines: readonly object[]): Promise<string> {
    const link = { download: '', click: () => undefined };
    vi.stubGlobal('document', { createElement: () => link });
    vi.stubGlobal('fetch', async () => new Response(lines.map((line) => `${JSON.stringify(line)}\n`).join('')));
    await downloadList({ ...criteria, isSpanList }, 'json');
    return link.download;
  }

  test.each([
    [{ next: null, truncated: false }, false],
    [{ next: 'more', truncated: true }, true],
    [{ next: 'more', truncated: false }, true],
    [{ next: null, truncated: true }, true],
    [{ next: null, skippedFiles: [{ name: 'a.parquet' }] }, true],
  ])('marks a short page that ends with %j as incomplete: %s', async (trailer, isIncomplete) => {
    expect((await download([trace, trailer])).includes('incomplete')).toBe(isIncomplete);
  });

  test('does not mark a file as incomplete if it reaches the row limit', async () => {
    const traces = Array.from({ length: 1_000 }, () => trace);
    expect(await download([...traces, { next: 'more' }])).not.toContain('incomplete');
  });

  test('rejects a response without a trailer', async () => {
    await expect(download([trace])).rejects.toMatchObject({ code: 'cut-off' });
  });
});
