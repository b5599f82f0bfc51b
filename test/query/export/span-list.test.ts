/** The order and the bounds of a page, whichever lists its spans pass through. */
import { expect, test } from 'vitest';
import { SpanFields } from '../../../src/otlp/span-fields.ts';
import { SortedSpans } from '../../../src/query/export/sorted-spans.ts';
import { type CollectedSpans, type PageBounds, SpanList } from '../../../src/query/export/span-list.ts';
import { compareStrings } from '../../../src/query/merge.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';

interface ListedSpan {
  readonly key: string;
  readonly kind: number;
  readonly content: string;
}

const scope = { resourceBytes: new Uint8Array(0), scopeBytes: new Uint8Array(0) };
const maxStartNs = 2n ** 64n - 1n;

/** Many starts are equal or round to the same double, and some spans share their whole key. */
function createSpans(random: SeededRandom, count: number, maxContentBytes: number): ListedSpan[] {
  const nowNs = 1_750_000_000_000_000_000n;
  const outliersNs = random.pick([[nowNs], [0n, maxStartNs]]);
  return Array.from({ length: count }, () => {
    const key = Buffer.alloc(32);
    const offsetNs = BigInt(random.below(random.pick([2, 500, 1e9])));
    key.writeBigUInt64BE(random.below(50) === 0 ? random.pick(outliersNs) : nowNs + offsetNs);
    key[random.between(8, 31)] = random.pick([0, 0, 0x7f, 0xff]);
    const content = random.pick(['a', 'b']).repeat(random.between(1, maxContentBytes));
    return { key: key.toString('latin1'), kind: random.between(1, 2), content };
  });
}

function addSpan(list: SpanList, { key, kind, content }: ListedSpan): void {
  const bytes = Buffer.from(key, 'latin1');
  const fields = Object.assign(new SpanFields(), {
    kind,
    startHigh: bytes.readUInt32BE(0),
    startLow: bytes.readUInt32BE(4),
    traceIdOffset: 8,
    spanIdOffset: 24,
  });
  list.add(scope, bytes, fields, () => ({
    content: Buffer.from(content),
    rows: 1,
    warnings: [],
    notes: [String(kind)],
  }));
}

/** Some spans go to the main list directly, and the others through the lists of workers. */
function collect(random: SeededRandom, spans: readonly ListedSpan[], bounds: PageBounds): CollectedSpans {
  const main = new SpanList(bounds);
  for (const [worker, workerSpans] of Map.groupBy(spans, () => random.below(3))) {
    const list = worker === 0 ? main : new SpanList(bounds);
    for (const span of workerSpans) addSpan(list, span);
    if (list !== main) main.merge(structuredClone(list.finish()));
  }
  return main.finish();
}

function listSorted({ chunks }: CollectedSpans): ListedSpan[] {
  const sorted = new SortedSpans(chunks);
  return Array.from(sorted.listPieces(1), ({ content, notes: [kind] }, position) => ({
    key: sorted.getKey(position),
    kind: Number(kind),
    content: content.toString(),
  }));
}

test.each([
  { count: 0, maxContentBytes: 1, maxBytes: 1_000, isPaged: false },
  { count: 1, maxContentBytes: 1, maxBytes: 1, isPaged: false },
  { count: 300, maxContentBytes: 3, maxBytes: 1_000_000, isPaged: false },
  { count: 300, maxContentBytes: 3, maxBytes: 2_000, isPaged: true },
  { count: 60, maxContentBytes: 3, maxBytes: 1, isPaged: true },
  { count: 100, maxContentBytes: 40_000, maxBytes: 400_000, isPaged: true },
])(
  `the pages have each span once, in order: %j (SEED=${testSeed})`,
  ({ count, maxContentBytes, maxBytes, isPaged }) => {
    const random = new SeededRandom(testSeed);
    const spans = createSpans(random, count, maxContentBytes);
    const pages: ListedSpan[][] = [];
    for (let hasMore = true; hasMore;) {
      const collected = collect(random, spans, { after: pages.at(-1)?.at(-1)?.key ?? null, maxBytes });
      const page = listSorted(collected);
      const lastKey = page.at(-1)?.key;
      const otherBytes = page.reduce((sum, { key, content }) => sum + (key === lastKey ? 0 : content.length), 0);
      expect(otherBytes).toBeLessThanOrEqual(2 * maxBytes);
      pages.push(page);
      hasMore = collected.endKey !== null;
    }
    expect(pages.length > 1).toBe(isPaged);
    expect(pages.flat()).toEqual(
      spans.toSorted((a, b) => compareStrings(a.key, b.key) || a.kind - b.kind || compareStrings(a.content, b.content)),
    );
  },
);

test('spans with the same key are copies only if they have the same origin', () => {
  const list = new SpanList({ after: null, maxBytes: 1_000 });
  const key = 'k'.repeat(32);
  for (const version of ['1a', '2a', '1b', '1a']) addSpan(list, { key, kind: Number(version[0]), content: version });
  const sorted = new SortedSpans(list.finish().chunks);
  expect(sorted.count).toBe(4);
  sorted.dropEqualCopies();
  expect(sorted.count).toBe(3);
  expect(Array.from(sorted.listPieces(3), ({ content, rows }) => [content.toString(), rows])).toEqual([
    ['1a1b', 2],
    ['2a', 1],
  ]);
});
