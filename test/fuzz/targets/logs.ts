/**
 * Compares Quorate's handling of a logs export with protobufjs. Quorate stores log records in the form of spans. These
 * must be well-formed, both as stored and after they are joined into a trace, and must convert back to the records that
 * the client sent. An input that starts with `{` is OTLP JSON.
 */
import { isDeepStrictEqual } from 'node:util';
import { limits } from '../../../src/common/limits.ts';
import { decodeJsonExport, JsonError } from '../../../src/otlp/json/json-decode.ts';
import { joinRecords } from '../../../src/otlp/logs/record-joiner.ts';
import { restoreLogs } from '../../../src/otlp/logs/restore-logs.ts';
import { type TranslatedLogs, translateLogs } from '../../../src/otlp/logs/translate-logs.ts';
import { runToCompletion } from '../../../src/otlp/walk.ts';
import { WireError } from '../../../src/otlp/wire.ts';
import { encodeReference } from '../../otlp/reference.ts';
import { type PlainValue, toAnyValue, toKeyValues } from '../../support/json-logs.ts';
import type { SeededRandom } from '../../support/seeded-random.ts';
import { mutateJson, reduceJson } from '../mutate-json.ts';
import { mutateWire, reduceWire } from '../mutate-wire.ts';
import { decodeTraces } from '../reference-export.ts';
import { decodeReference, lookupReferenceType } from '../reference-schema.ts';
import { encodeStoredSpans } from '../stored-spans.ts';
import type { Target, Verdict } from '../target.ts';

const logsType = lookupReferenceType('LogsData');
const isJson = (input: Uint8Array): boolean => input[0] === 0x7b;
/** Quorate is stricter than protobufjs in these cases, as it is for spans (see wire.ts). */
const strictErrors = /unexpected wire type|varint exceeds 64 bits|group nesting exceeds/;

export const logsTarget: Target = {
  name: 'logs',
  generate(random) {
    if (random.below(4) === 0) return Buffer.from(JSON.stringify(generateLogs(random, (id) => id.toString('hex'))));
    return encodeReference(
      'LogsData',
      generateLogs(random, (id) => id),
    );
  },
  mutate: (input, donor, random) => (isJson(input) ? mutateJson : mutateWire)(input, donor, random),
  reduce: (input, random) => (isJson(input) ? reduceJson : reduceWire)(input, random),
  check(input) {
    if (!isJson(input)) return checkRequest(input);
    try {
      const verdict = checkRequest(decodeJsonExport(input, limits, 'logs').request);
      return verdict.outcome === 'rejected' ? toFinding('the JSON decoder wrote malformed protobuf') : verdict;
    } catch (error) {
      if (error instanceof JsonError) return { outcome: 'rejected', signature: 'json', finding: null };
      throw error;
    }
  },
};

const toFinding = (kind: string, detail = ''): Verdict => ({
  outcome: 'finding',
  signature: kind,
  finding: { kind, detail },
});

function checkRequest(request: Uint8Array): Verdict {
  const sentRecords = listRecords(request);
  let translated: TranslatedLogs;
  try {
    translated = runToCompletion(
      translateLogs(request, { policy: 'all', limits, deletedTraces: null, receivedAtMs: 1 }),
    );
  } catch (error) {
    if (!(error instanceof WireError)) throw error;
    const signature = error.message.replaceAll(/\d+/g, 'n');
    if (sentRecords === null || strictErrors.test(error.message))
      return { outcome: 'rejected', signature, finding: null };
    return toFinding(`rejected only by Quorate: ${signature}`, error.message);
  }
  const { walked, unselected } = translated;
  const stored = encodeStoredSpans(translated.request, walked);
  if (decodeTraces(stored) === null) return toFinding('stored records are malformed');
  if (runToCompletion(joinRecords([stored])).some((page) => decodeTraces(page) === null))
    return toFinding('the joined trace is malformed');
  const omittedCount = walked.rejected.count + unselected.count;
  const signature = `${walked.spanCount} ${walked.rejected.count} ${unselected.count} ${32 - Math.clz32(request.length)}`;
  // Quorate does not fully parse the records that it omits, so it may miss malformed data in them.
  if (sentRecords === null)
    return omittedCount > 0 ? { outcome: 'rejected', signature, finding: null } : toFinding('accepted only by Quorate');
  if (sentRecords.length !== walked.spanCount + omittedCount) return toFinding('record count mismatch');
  const hasOnlyInvalidIds = [...walked.rejected.countsByReason.keys()].every((reason) => reason.endsWith('-id'));
  const expected = new Set(sentRecords.flatMap(({ hasValidIds, content }) => (hasValidIds ? [content] : [])));
  const restored = new Set(listRecords(runToCompletion(restoreLogs(stored)))?.map(({ content }) => content));
  if (hasOnlyInvalidIds ? !isDeepStrictEqual(restored, expected) : !restored.isSubsetOf(expected))
    return toFinding('restored records differ', `${[...restored].join()} instead of ${[...expected].join()}`);
  return { outcome: 'accepted', signature, finding: null };
}

interface ReferenceLogs {
  readonly resourceLogs: readonly {
    readonly scopeLogs: readonly {
      readonly logRecords: readonly { readonly traceId: string; readonly spanId: string }[];
    }[];
  }[];
}

/** Returns each record with its resource and scope, or null if protobufjs rejects the message. */
function listRecords(logs: Uint8Array): { readonly hasValidIds: boolean; readonly content: string }[] | null {
  let decoded: ReferenceLogs;
  try {
    decoded = logsType.toObject(decodeReference(logsType, logs), {
      longs: String,
      bytes: String,
      defaults: true,
      json: true,
    }) as ReferenceLogs;
  } catch {
    return null;
  }
  // OTLP treats an all-zero ID as absent, and Quorate does the same with a span ID in which all bits are set.
  const toHex = (id: string): string =>
    Buffer.from(id, 'base64')
      .toString('hex')
      .replace(/^0*$|^f{16}$/, '');
  return decoded.resourceLogs.flatMap(({ scopeLogs, ...resource }) =>
    scopeLogs.flatMap(({ logRecords, ...scope }) =>
      logRecords.map((record) => {
        const [traceId, spanId] = [toHex(record.traceId), /^.{16}$/.exec(toHex(record.spanId))?.[0] ?? ''];
        return {
          hasValidIds: traceId.length === 32,
          content: JSON.stringify([resource, scope, { ...record, traceId, spanId }]),
        };
      }),
    ),
  );
}

const keys = ['exception.type', 'event.name', 'log.body', 'log.severity', 'user', ''];
const values: readonly PlainValue[] = [
  '',
  'text',
  'x'.repeat(140),
  7,
  0.5,
  true,
  ['a', 1],
  { role: 'user', parts: [{}] },
];

function generateLogs(random: SeededRandom, encodeId: (id: Buffer) => unknown): object {
  const generateList = (generate: () => object): object[] => Array.from({ length: random.between(1, 2) }, generate);
  const generateAttributes = (): object[] =>
    Array.from({ length: random.below(3) }, () => toKeyValues({ [random.pick(keys)]: random.pick(values) })).flat();
  const keepSome = (fields: object): object =>
    Object.fromEntries(Object.entries(fields).filter(() => random.below(4) > 0));
  const generateRecord = (): object => ({
    ...keepSome({
      timeUnixNano: random.pick(['0', '1797908928407550000', '18446744073709551615']),
      observedTimeUnixNano: random.pick(['0', '1797908928407560000']),
      severityNumber: random.pick([0, 9, 17, 300, -1]),
      severityText: random.pick(['', 'ERROR']),
      body: random.below(8) === 0 ? {} : toAnyValue(random.pick(values)),
      attributes: generateAttributes(),
      droppedAttributesCount: random.pick([0, 200]),
      flags: random.below(2),
      spanId: encodeId(Buffer.alloc(8, random.below(3))),
      eventName: random.pick(['', 'gen_ai.choice']),
    }),
    traceId: encodeId(Buffer.alloc(16, random.below(8))),
  });
  const generateScope = (): object => ({
    ...keepSome({ scope: { name: 'logger', attributes: generateAttributes() }, schemaUrl: 'v1' }),
    logRecords: generateList(generateRecord),
  });
  return {
    resourceLogs: generateList(() => ({
      ...keepSome({ resource: { attributes: generateAttributes() }, schemaUrl: 'v2' }),
      scopeLogs: generateList(generateScope),
    })),
  };
}
