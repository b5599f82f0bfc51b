/** Tag names and tag values, which come from the dictionaries of runs, from their columns, and from a sample of the rest. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { nsPerMinute } from '../../../src/common/units.ts';
import { type Attributes, type DecodedSpan, decodeTrace } from '../../../src/otlp/read-trace.ts';
import { attributesTag, keyTag, textTag, valueTag } from '../../../src/otlp/span-tags.ts';
import { everySpan } from '../../../src/query/language/query.ts';
import { RunSession } from '../../../src/query/tasks/run-session.ts';
import { ScanSession } from '../../../src/query/tasks/scan-session.ts';
import type { TimeRangeNs } from '../../../src/query/time/time-range.ts';
import { type Scalar, toValueKey } from '../../../src/query/traceql/ast.ts';
import { createContextExpander, evaluateExpression, toElements } from '../../../src/query/traceql/evaluate.ts';
import { parseIncompleteQuery } from '../../../src/query/traceql/incomplete-query.ts';
import { parseField } from '../../../src/query/traceql/parse-expression.ts';
import { listTagNames } from '../../../src/query/traceql/tag-names.ts';
import { DictionaryCoverage, maxSampledBytes, minRepresentativeSpans } from '../../../src/query/traceql/tag-scan.ts';
import { listTagValues } from '../../../src/query/traceql/tag-values.ts';
import { toExactCondition } from '../../../src/query/traceql/translate.ts';
import type { SearchOptions } from '../../../src/query/search/search.ts';
import { Packer } from '../../../src/replication/maintenance/packer.ts';
import { SegmentBuilder } from '../../../src/replication/maintenance/segment-builder.ts';
import { RunIndexer } from '../../../src/replication/maintenance/run-indexer.ts';
import { encodeSpanFields, encodeSpansAsExport } from '../../otlp/bytes.ts';
import type { NaiveSpan } from '../../query/naive-search.ts';
import { toKeyValues } from '../../support/json-logs.ts';
import { bytesField } from '../../support/protobuf-writer.ts';
import { encodeJsonExport, encodeNaiveSpans, EngineCluster, packingNode } from './engine-cluster.ts';
import { createSpan, lastHour, listNumbers, toSpanId, toTraceId } from './plain-spans.ts';

interface ListOptions {
  readonly services?: readonly string[];
  readonly time?: TimeRangeNs;
  readonly q?: string;
  readonly limit?: number;
}

const encodeValue = (text: string): Uint8Array => bytesField(valueTag >> 3, bytesField(textTag >> 3, text));
const encodeKey = (text: string): Uint8Array => bytesField(keyTag >> 3, text);
const encodeAttribute = (...parts: Uint8Array[]): Uint8Array => bytesField(attributesTag >> 3, Buffer.concat(parts));

const linkTarget = { traceId: toTraceId(0), spanId: toSpanId(0) };

/** Trace n starts in minute n. Each has names and values of its own at every level, besides common ones. */
function createTaggedSpan(trace: number): NaiveSpan {
  const own = (level: string) => toKeyValues({ [`${level}.${trace}`]: true, tag: `${level} ${trace}` });
  const service = ['shop', 'till', 'bank'][trace % 3] as string;
  return {
    ...createSpan(trace, {}, trace),
    name: `pay ${trace}`,
    attributes: [...(trace % 4 === 0 ? [] : own('span')), ...toKeyValues({ trace, größe: trace / 2, tier: 'gold' })],
    events: [{ name: trace === 2 ? '' : `retry ${trace}`, attributes: own('event') }],
    links: trace % 5 === 0 ? [{ ...linkTarget, attributes: toKeyValues({ why: trace }) }] : [],
    resource: { attributes: [...toKeyValues({ 'service.name': service, zone: 'eu' }), ...own('resource')] },
    scope: { name: `library ${trace}`, attributes: own('scope') },
  };
}

const fields = [
  'span.tag',
  'event.tag',
  'resource.tag',
  'instrumentation.tag',
  '.tag',
  '.zone',
  'link.why',
  'span.trace',
  'span.größe',
  'span.absent',
  'event:name',
  'instrumentation:name',
];

function listExpectedNames(spans: readonly DecodedSpan[]): string[] {
  const list = (level: string, attributes: Attributes): string[] => attributes.map(([key]) => `${level} ${key}`);
  const names = spans.flatMap((span) => [
    ...list('span', span.attributes),
    ...list('resource', span.resource.attributes),
    ...list('instrumentation', span.scope.attributes),
    ...span.events.flatMap(({ attributes }) => list('event', attributes)),
    ...span.links.flatMap(({ attributes }) => list('link', attributes)),
  ]);
  return [...new Set(names)].toSorted();
}

const toKeys = (values: readonly Scalar[]): string[] => [...new Set(values.map(toValueKey))].toSorted();

function listExpectedValues(spans: readonly DecodedSpan[], name: string): string[] {
  const field = parseField(name);
  const expand = createContextExpander([field]);
  const contexts = spans.flatMap((span) => [...expand({ span, treeSpan: null, event: null, link: null })]);
  return toKeys(contexts.flatMap((context) => toElements(evaluateExpression(field, context))));
}

async function launch() {
  const cluster = await EngineCluster.launch([{ ...packingNode, tuning: { packEntriesMax: 3, runPacks: 2 } }]);
  const [node] = cluster.nodes;
  const spans: DecodedSpan[] = [];
  const gaps: string[] = [];
  const onPartial = (reason: string): void => void gaps.push(reason);
  const write = async (request: Uint8Array): Promise<void> => {
    spans.push(...decodeTrace(request));
    await cluster.scheduler.complete(node.runningStore.write(request));
    await cluster.runFor(100);
  };
  const waitUntilIndexed = async (): Promise<void> => {
    // These push the other spans out of the newest packs, which belong to no run.
    for (const trace of listNumbers(12, 1_000 + spans.length)) await cluster.send(node, [createSpan(trace, {}, -100)]);
    await cluster.settle();
    await cluster.runUntilDone(() => node.runningStore.cluster.runIndexTotals.pendingPackCount === 0);
  };
  async function read<Result>({ services }: ListOptions, list: (view: SearchOptions) => Promise<Result>) {
    const { searches } = node.runningStore.getScopedReadApi({ services: services ? new Set(services) : null });
    const response = searches.withSearchView(60_000, 'stale', async (view) => ({ result: await list(view) }));
    return (await cluster.scheduler.complete(response)).result;
  }
  const parseFilter = ({ q }: ListOptions) => (q === undefined ? null : parseIncompleteQuery(q));
  const listNames = async (options: ListOptions = {}): Promise<string[]> => {
    const filter = parseFilter(options);
    const names = await read(options, (view) =>
      listTagNames(filter && toExactCondition(filter), options.time ?? lastHour, view, onPartial),
    );
    return [...names].flatMap(([level, keys]) => Array.from(keys, (key) => `${level} ${key}`)).toSorted();
  };
  const listValues = async (name: string, options: ListOptions = {}): Promise<string[]> => {
    const { time = lastHour, limit = 5_000 } = options;
    const filter = parseFilter(options);
    const condition = (filter && toExactCondition(filter)) ?? everySpan;
    const request = { field: parseField(name), filter, condition, time, limit, onPartial };
    return toKeys(await read(options, (view) => listTagValues(request, view)));
  };
  const collect = vi.spyOn(RunSession.prototype, 'collect');
  onTestFinished(() => collect.mockRestore());
  return { cluster, node, spans, gaps, collect, write, waitUntilIndexed, listNames, listValues };
}

/** Has more packs than any sample reads. Each export has two traces, of different services. */
async function launchIndexed() {
  const store = await launch();
  for (const pair of listNumbers(24))
    await store.write(encodeNaiveSpans([2 * pair, 2 * pair + 1].map(createTaggedSpan)));
  await store.waitUntilIndexed();
  const expectLists = async (options: ListOptions, isSelected: (trace: number) => boolean): Promise<void> => {
    const selected = store.spans.filter((_, trace) => isSelected(trace));
    // Without a condition, the names are those of whole windows.
    const q = options.q ?? (options.time && '{ span.trace >= 0 }');
    expect(await store.listNames({ ...options, ...(q && { q }) })).toEqual(listExpectedNames(selected));
    for (const name of fields)
      expect(await store.listValues(name, options), name).toEqual(listExpectedValues(selected, name));
    expect(store.gaps).toEqual([]);
  };
  return { ...store, expectLists };
}

describe('where runs cover the range', () => {
  test('the lists are exact for any client, time range and condition', async () => {
    const { expectLists } = await launchIndexed();
    await expectLists({}, () => true);
    await expectLists({ services: ['till'] }, (trace) => trace % 3 === 1);
    await expectLists({ services: ['nobody'] }, () => false);
    const time = { fromNs: lastHour.fromNs + 7n * nsPerMinute, toNs: lastHour.fromNs + 30n * nsPerMinute };
    await expectLists({ time }, (trace) => trace >= 7 && trace < 30);
    await expectLists({ q: '{ span.trace > 10 && span.trace < 40 }' }, (trace) => trace > 10 && trace < 40);
  });

  test('a list without a condition visits no part of a run that lies in the range', async () => {
    const { spans, collect, listNames, listValues } = await launchIndexed();
    const time = { fromNs: 0n, toNs: lastHour.toNs };
    await listNames({ time });
    for (const name of ['span.tag', 'event.tag', 'resource.tag', 'span.absent'])
      expect(await listValues(name, { time })).toEqual(listExpectedValues(spans, name));
    expect(await listValues('name', { time })).toEqual(toKeys(['pay', ...spans.map(({ name }) => name)]));
    expect(await listValues('.service.name', { time })).toEqual(toKeys(['bank', 'shop', 'till']));
    expect(collect).not.toHaveBeenCalled();
  });

  test('the tags of a deleted trace are gone both before and after its purge', async () => {
    const { cluster, node, expectLists, listValues } = await launchIndexed();
    await expectLists({}, () => true);
    const resumePurges = cluster.suspendPurges();
    const deletion = await cluster.deleteTraces(node, [toTraceId(15)]);
    await expectLists({}, (trace) => trace !== 15);
    expect(await listValues('name')).not.toContain(toValueKey('pay 15'));
    resumePurges();
    await cluster.runUntilDone(() => cluster.isPurged(node, deletion));
    await cluster.runUntilDone(() => node.runningStore.cluster.runIndexTotals.pendingPackCount === 0);
    await expectLists({}, (trace) => trace !== 15);
  });

  test('the values include those that spans get from log records', async () => {
    const { cluster, node, listNames, listValues, waitUntilIndexed } = await launchIndexed();
    const attributes = toKeyValues({ tag: 'logged', coupon: 'spring' });
    const timeUnixNano = String(lastHour.fromNs + 3n * nsPerMinute);
    const logRecords = [{ traceId: toTraceId(3), spanId: toSpanId(3), timeUnixNano, eventName: 'paid', attributes }];
    const body = encodeJsonExport({ resourceLogs: [{ scopeLogs: [{ logRecords }] }] }, 'logs');
    await cluster.scheduler.complete(Promise.resolve(node.runningStore.writeLogs?.(body)));
    await waitUntilIndexed();
    expect(await listNames()).toContain('event coupon');
    expect(await listValues('event.tag')).toContain(toValueKey('logged'));
    expect(await listValues('event:name')).toContain(toValueKey('paid'));
    expect(await listValues('span.tag')).not.toContain(toValueKey('logged'));
  });

  test('a list that exceeds its limit reports it', async () => {
    const { gaps, listValues } = await launchIndexed();
    expect(await listValues('span.trace', { limit: 5 })).toHaveLength(5);
    expect(await listValues('name', { limit: 5 })).toHaveLength(5);
    expect(gaps).toEqual(['limit', 'limit']);
  });

  test('a field with too many values for a dictionary is listed from its columns', async () => {
    const { spans, gaps, collect, write, waitUntilIndexed, listValues } = await launch();
    for (const trace of listNumbers(12))
      await write(encodeNaiveSpans([createSpan(trace, { query: `${trace} `.repeat(5_000) })]));
    await waitUntilIndexed();
    const time = { fromNs: 0n, toNs: lastHour.toNs };
    expect(await listValues('span.query', { time })).toEqual(listExpectedValues(spans, 'span.query'));
    expect(collect).toHaveBeenCalled();
    expect(gaps).toEqual([]);
  });

  test('attributes with an unusual encoding are listed', async () => {
    const { write, waitUntilIndexed, listNames, listValues } = await launch();
    await write(encodeSpansAsExport(encodeSpanFields(encodeAttribute(encodeKey('color'), encodeValue('red')))));
    await write(
      encodeSpansAsExport(
        encodeSpanFields(encodeAttribute(encodeKey('lost'), encodeKey('color'), encodeValue('blue'))),
      ),
    );
    await write(
      encodeSpansAsExport(encodeSpanFields(encodeAttribute(encodeKey('lost'), encodeKey('size'), encodeValue('XL')))),
    );
    await waitUntilIndexed();
    const time = { fromNs: 0n, toNs: 2n ** 63n };
    const names = await listNames({ time });
    expect(names.filter((name) => name.startsWith('span '))).toEqual(['span color', 'span size']);
    expect(await listValues('span.color', { time })).toEqual(toKeys(['red', 'blue']));
    expect(await listValues('span.size', { time })).toEqual(toKeys(['XL']));
  });
});

describe('outside runs', () => {
  async function launchWithoutIndexer() {
    const store = await launchIndexed();
    const poll = vi.spyOn(RunIndexer.prototype, 'poll').mockReturnValue();
    const visit = vi.spyOn(ScanSession.prototype, 'visit');
    onTestFinished(() => poll.mockRestore());
    onTestFinished(() => visit.mockRestore());
    return { ...store, visit };
  }

  function pretendLargeStore(extraUnindexedBytes = 0): void {
    const read = Reflect.get(DictionaryCoverage.prototype, 'read');
    const spy = vi.spyOn(DictionaryCoverage.prototype, 'read');
    onTestFinished(() => spy.mockRestore());
    spy.mockImplementation(function (this: DictionaryCoverage, ...parameters) {
      this.spanCount = minRepresentativeSpans;
      this.unindexedBytes = extraUnindexedBytes;
      return read.apply(this, parameters);
    });
  }

  /** The oldest of eight packs outside runs has an event attribute that no other span has. */
  async function launchWithTail() {
    const store = await launchWithoutIndexer();
    const events = [{ name: 'retry', attributes: toKeyValues({ rare: 1 }) }];
    await store.write(encodeNaiveSpans([{ ...createSpan(100, { tier: 'tin' }, 50), events }]));
    for (const trace of listNumbers(24, 101))
      await store.write(encodeNaiveSpans([createSpan(trace, { tier: 'gold' }, 55)]));
    return store;
  }

  test('a small store lists the values of all blocks', async () => {
    const { gaps, listValues } = await launchWithTail();
    expect(await listValues('span.tier')).toEqual(toKeys(['gold', 'tin']));
    expect(gaps).toEqual([]);
  });

  test('a large store ends its sample once it adds no values, and still lists all names', async () => {
    const { spans, gaps, listNames, listValues } = await launchWithTail();
    pretendLargeStore();
    expect(await listNames()).toEqual(listExpectedNames(spans));
    expect(gaps).toEqual([]);
    expect(await listValues('span.tier')).toEqual(toKeys(['gold']));
    expect(gaps).toEqual(['sample']);
  });

  test.each(['blocks', 'packs'])('recent %s are scanned only if they have a new value', async (form) => {
    const { spans, visit, write, listValues } = await launchWithoutIndexer();
    const prepare = vi.spyOn(SegmentBuilder.prototype, 'poll');
    const pack = vi.spyOn(Packer.prototype, 'poll');
    for (const spy of [prepare, pack]) {
      onTestFinished(() => spy.mockRestore());
      if (form === 'blocks') spy.mockReturnValue();
    }
    const time = { fromNs: 0n, toNs: lastHour.toNs };
    const names = fields.filter((name) => !['link.why', 'event:name', 'instrumentation:name', '.tag'].includes(name));
    const expectValues = async (name: string): Promise<void> =>
      expect(await listValues(name, { time }), name).toEqual(listExpectedValues(spans, name));
    for (const trace of listNumbers(12))
      await write(encodeNaiveSpans([{ ...createTaggedSpan(trace), traceId: toTraceId(200 + trace) }]));
    for (const name of names) await expectValues(name);
    expect(visit).not.toHaveBeenCalled();
    // A scan converts blocks, so each field needs new ones.
    for (const [position, name] of names.entries()) {
      const [before, ...after] = listNumbers(4, 300 + 4 * position).map((trace) => createSpan(trace, {}, 50));
      await write(encodeNaiveSpans([before as NaiveSpan, createTaggedSpan(49 + position)]));
      for (const span of after) await write(encodeNaiveSpans([span]));
      await expectValues(name);
    }
    expect(visit).toHaveBeenCalled();
  });

  test('a new value is not listed if its span is hidden, deleted or outside the range', async () => {
    const { cluster, node, write, listValues } = await launchWithoutIndexer();
    await write(encodeNaiveSpans([{ ...createTaggedSpan(50), attributes: toKeyValues({ tier: 'tin' }) }]));
    const time = { fromNs: 0n, toNs: lastHour.toNs };
    const earlier = { fromNs: 0n, toNs: lastHour.fromNs + 49n * nsPerMinute };
    expect(await listValues('span.tier', { time })).toEqual(toKeys(['gold', 'tin']));
    expect(await listValues('span.tier', { time, services: ['shop'] })).toEqual(toKeys(['gold']));
    expect(await listValues('span.tier', { time: earlier })).toEqual(toKeys(['gold']));
    cluster.suspendPurges();
    await cluster.deleteTraces(node, [toTraceId(50)]);
    expect(await listValues('span.tier', { time })).toEqual(toKeys(['gold']));
  });

  test('a new value with an unusual encoding is found', async () => {
    const { write, listValues } = await launchWithoutIndexer();
    await write(
      encodeSpansAsExport(encodeSpanFields(encodeAttribute(encodeKey('lost'), encodeKey('tier'), encodeValue('tin')))),
    );
    expect(await listValues('span.tier', { time: { fromNs: 0n, toNs: 2n ** 63n } })).toEqual(toKeys(['gold', 'tin']));
  });

  test('with a backlog that a sample cannot cover, only new names cause a scan', async () => {
    const { spans, gaps, visit, write, listNames } = await launchWithoutIndexer();
    pretendLargeStore(maxSampledBytes);
    await write(encodeNaiveSpans([createSpan(100, { tier: 'tin' }, 50)]));
    expect(await listNames()).toEqual(listExpectedNames(spans));
    expect(visit).not.toHaveBeenCalled();
    await write(encodeNaiveSpans([createTaggedSpan(50)]));
    expect(await listNames()).toEqual(listExpectedNames(spans));
    expect(gaps).toEqual([]);
  });

  test('with such a backlog, names are still sampled where the summaries would reveal hidden ones', async () => {
    const { cluster, node, write, listNames } = await launchWithoutIndexer();
    pretendLargeStore(maxSampledBytes);
    await write(encodeNaiveSpans([49, 50].map(createTaggedSpan)));
    const listNewNames = async (options: ListOptions): Promise<string[]> =>
      (await listNames(options)).filter((name) => /event\.(49|50)$/.test(name));
    expect(await listNewNames({ services: ['till'] })).toEqual(['event event.49']);
    cluster.suspendPurges();
    await cluster.deleteTraces(node, [toTraceId(49)]);
    expect(await listNewNames({})).toEqual(['event event.50']);
  });

  test('with a small backlog, a known name is found at a new level', async () => {
    const { write, listNames } = await launchWithoutIndexer();
    pretendLargeStore();
    const events = [{ name: 'retry', attributes: toKeyValues({ tier: 'tin' }) }];
    await write(encodeNaiveSpans([{ ...createSpan(100, {}, 50), events }]));
    expect(await listNames()).toContain('event tier');
  });
});
