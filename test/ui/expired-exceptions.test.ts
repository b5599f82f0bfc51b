/** The exceptions view, for a period of which a part has expired. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { parseLocation } from '../../ui/router.ts';
import { getPeriod } from '../../ui/shared/period.ts';
import { fetchExceptions } from '../../ui/views/exceptions/fetch-exceptions.ts';

test('the totals exclude the parts of steps that extend beyond the period', async () => {
  const labels = ['shop', 'Timeout'].map((stringValue) => ({ value: { stringValue } }));
  vi.stubGlobal('fetch', async (path: string) => {
    const values = path.includes('query_range') ? { samples: [{ timestampMs: '60000', value: 9 }] } : { value: 2 };
    return Response.json({ series: [{ labels, ...values }] }, { headers: { 'quorate-partial': 'expired' } });
  });
  onTestFinished(() => void vi.unstubAllGlobals());
  const period = getPeriod(parseLocation('/ui/exceptions'));
  expect(await fetchExceptions(null, period, new AbortController())).toMatchObject({
    groups: [{ total: 2 }],
    isPartial: true,
  });
});
