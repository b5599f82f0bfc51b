/** What `quorate trace search --by` and `quorate services` print if a response has no rows. */
import { afterEach, describe, expect, test, vi } from 'vitest';
import { servicesCommand } from '../../../../src/cli/commands/trace/services.ts';
import { showGroups } from '../../../../src/cli/commands/trace/trace-groups.ts';
import { formatGapHeaders } from '../../../../src/common/gap-encoding.ts';
import type { Gap } from '../../../../src/common/gaps.ts';

const url = 'http://127.0.0.1:1';
const body = { fromMs: 0, stepMs: 1, groups: [], series: [], others: null, without: null, summarisedFrom: null };

afterEach(() => {
  vi.unstubAllGlobals();
  vi.restoreAllMocks();
  process.exitCode = undefined;
});

describe.each([
  ['search --by', () => showGroups('service', {}, { url, sort: 'calls', json: false, limit: 10 })],
  ['services', () => servicesCommand.handler({ _: ['services'], $0: 'quorate', url })],
])('%s', (_, run) => {
  const readOutput = async (gaps: readonly Gap[]): Promise<string> => {
    vi.stubGlobal('fetch', async () => Response.json(body, { headers: formatGapHeaders(gaps) }));
    vi.spyOn(process.stderr, 'write').mockReturnValue(true);
    const write = vi.spyOn(process.stdout, 'write').mockReturnValue(true);
    await run();
    return write.mock.calls.map(([chunk]) => String(chunk)).join('');
  };

  test('suggests a wider time range after a complete query', async () => {
    expect(await readOutput([])).toMatch(/wide/i);
  });

  test('does not suggest a wider time range after a timeout', async () => {
    expect(await readOutput([{ kind: 'not-searched', reason: 'time' }])).not.toMatch(/wide|^$/i);
  });
});
