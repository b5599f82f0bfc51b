/** Every TraceQL construct that reads an event or link reads the one that matched the filter. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { getJson } from '../../support/json-spans.ts';
import { type AnyValue, createSpan, MetricClient, targets, timeRange, toAttributes } from './metric-client.ts';

const items = [
  {
    type: { stringValue: 'Timeout' },
    message: { stringValue: 'too slow' },
    size: { intValue: 1 },
    early: { intValue: 1 },
  },
  { type: { stringValue: 'Refused' }, message: { stringValue: 'port closed' }, size: { intValue: 2 } },
  { type: { stringValue: 'Reset' }, size: { intValue: 3 }, late: { intValue: 1 } },
].map((values) => ({ attributes: toAttributes(values as Record<string, AnyValue>) }));

let client: MetricClient;
beforeAll(async () => {
  client = await MetricClient.start();
  const events = items.map((item, index) => ({ ...item, name: `event ${index}` }));
  const links = items.map((item) => ({ ...item, traceId: 'a'.repeat(32), spanId: 'b'.repeat(16) }));
  await client.send([
    createSpan({ trace: 't', id: 'root', name: 'root' }),
    createSpan({ trace: 't', parent: 'root', fields: { events, links } }),
  ]);
});
afterAll(() => client.stop());

interface Attributed {
  readonly attributes?: readonly { readonly key: string; readonly value: AnyValue }[];
}
interface SearchBody {
  readonly traces: readonly { readonly spanSets: readonly (Attributed & { readonly spans: Attributed[] })[] }[];
}

const toRecord = ({ attributes = [] }: Attributed = {}): Record<string, unknown> =>
  Object.fromEntries(attributes.map(({ key, value }) => [key, Object.values(value)[0]]));

describe.for(targets)('on a %s', (target) => {
  describe.for(['event', 'link'])('%s fields', (level) => {
    const refused = `{ ${level}.type = "Refused" }`;

    describe.for([
      refused,
      `{ ${level}.size > 1 && ${level}.size < 3 }`,
      `{ ${level}.size > 1 } | { ${level}.size < 3 }`,
      `{ ${level}.type = "Refused" && rootName = "root" }`,
      `{ name = "root" } > ${refused}`,
      `{ ${level}.type = "none" } || ${refused}`,
    ])('after %s', (filter) => {
      test('a metric reads the match', async () => {
        const q = `${filter} | sum_over_time(${level}.size) by (${level}.type, ${level}.message, ${level}.early)`;
        expect((await client.query(target, q)).values).toEqual({ 'Refused port closed nil': 2 });
      });

      test('select(), by() and aggregates read the match', async () => {
        const q = `${filter} | by(${level}.type) | max(${level}.size) > 0 | select(${level}.message, ${level}.early)`;
        const { traces } = await getJson<SearchBody>(`${client.getUrl(target)}/search`, { q, ...timeRange });
        const set = traces[0]?.spanSets[0];
        expect(toRecord(set)).toEqual({ [`by(${level}.type)`]: 'Refused', [`max(${level}.size)`]: '2' });
        expect(toRecord(set?.spans[0])).toEqual({ type: 'Refused', message: 'port closed', size: '2' });
      });
    });

    test('tag values come from the matches', async () => {
      const url = `${client.getUrl(target)}/v2/search/tag/${level}.type/values`;
      const body = await getJson(url, { q: `{ ${level}.size > 1 }`, ...timeRange });
      expect(body).toMatchObject({ tagValues: [{ value: 'Refused' }, { value: 'Reset' }] });
    });
  });

  test.for([
    ['{ name = "pay" } | count_over_time() by (event:name, event.late)', 'event 2 1'],
    ['{ event.size = 2 } | { link.size = 3 } | count_over_time() by (event.type, link.type)', 'Refused Reset'],
    ['{ event.size + link.size = 4 } | count_over_time() by (event.type, link.type)', 'Timeout Reset'],
    ['{ event.size = 2 } | count_over_time() by (link.type)', 'Timeout'],
  ] as const)('%s takes its labels from one event and one link', async ([q, labels]) => {
    expect((await client.query(target, q)).values).toEqual({ [labels]: 1 });
  });
});
