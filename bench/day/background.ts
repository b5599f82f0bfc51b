/**
 * The background traffic of the day benchmark: a data set that is replayed in passes, each with new IDs, times and
 * UUIDs. Every trace moves to the time of the export in which it first appears, and keeps its shape.
 */
import { dayMs, minuteMs, nsPerMs } from '../../src/common/units.ts';
import { decodeLatin1, readFieldValues } from '../../src/otlp/encoded-fields.ts';
import { iterateSpans } from '../../src/otlp/read-trace.ts';
import { noSpanLimits } from '../../src/otlp/span-limits.ts';
import { traceIdTag } from '../../src/otlp/span-tags.ts';
import { walkExportSync } from '../../src/otlp/walk.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { sumBy } from '../harness/statistics.ts';
import { spansPerBatch } from '../load/load-messages.ts';
import { encodeExports, findVariableFields } from '../packs/dataset.ts';
import { type AttributeKeys, loadDistinctSpans, selectAttributeKeys } from '../peers/workload.ts';
import { paymentSpansPerExport } from './payments.ts';

/** An export, with the byte offsets of the values that change in each pass. */
export interface ExportTemplate {
  readonly body: Buffer;
  readonly ids: readonly number[];
  readonly uuids: readonly number[];
  readonly times: readonly { readonly offset: number; readonly sincePassStartNs: bigint }[];
}

export interface BackgroundSpan {
  readonly service: string;
  /** Empty if the span lacks the attribute, like `url`. */
  readonly method: string;
  readonly url: string;
  readonly durationNs: number;
  readonly hasException: boolean;
}

export interface Background {
  readonly keys: AttributeKeys;
  /** The exports of one pass, and their spans. */
  readonly templates: readonly ExportTemplate[];
  readonly spans: readonly BackgroundSpan[];
  readonly bytesPerSpan: number;
  readonly passCount: number;
  readonly exportIntervalMs: number;
}

/** No export is due this close to either end of the day, so that long traces stay inside it. */
export const dayMarginMs = 15 * minuteMs;

const exceptionKeys = new Set(['exception.type', 'exception.message']);
const uuidPattern = /[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}/g;
/** The position of the last eight digits, which each pass replaces. */
const uuidSuffixOffset = 28;

/** Chooses the whole number of passes that comes closest to `daySpans`, including the payments. */
export function createBackground(recording: string | null, daySpans: number): Background {
  const keys = selectAttributeKeys(recording);
  const dataset = loadDistinctSpans(recording, daySpans).distinct;
  const bodies = encodeExports(dataset, () => spansPerBatch - paymentSpansPerExport);
  const passCount = Math.max(1, Math.round(daySpans / (dataset.length + bodies.length * paymentSpansPerExport)));
  const exportIntervalMs = (dayMs - 2 * dayMarginMs) / passCount / bodies.length;
  return {
    keys,
    templates: createTemplates(bodies, exportIntervalMs),
    spans: bodies.flatMap((body) => describeSpans(body, keys)),
    bytesPerSpan: sumBy(dataset, ({ bytes }) => bytes.length) / dataset.length,
    passCount,
    exportIntervalMs,
  };
}

function createTemplates(bodies: readonly Buffer[], exportIntervalMs: number): ExportTemplate[] {
  const random = new SeededRandom(1);
  const shiftsNsByTrace = new Map<string, bigint>();
  return bodies.map((body, index) => {
    const { spanCount, spans } = walkExportSync(body, noSpanLimits);
    const fields = Array.from({ length: spanCount }, (_, row) => {
      const span = body.subarray(spans.start[row], spans.end[row]);
      const traceId = readFieldValues(span, traceIdTag).map(decodeLatin1).join();
      const { ids, times } = findVariableFields(span, body);
      const moveTime = (offset: number): ExportTemplate['times'][number] => {
        const timeNs = body.readBigUInt64LE(offset);
        const shiftNs =
          shiftsNsByTrace.get(traceId) ??
          BigInt(Math.round((index + random.fraction()) * exportIntervalMs)) * nsPerMs - timeNs;
        shiftsNsByTrace.set(traceId, shiftNs);
        return { offset, sincePassStartNs: timeNs + shiftNs };
      };
      return { ids, times: times.map(moveTime) };
    });
    return {
      body,
      ids: fields.flatMap(({ ids }) => ids),
      uuids: Array.from(body.toString('latin1').matchAll(uuidPattern), (match) => match.index),
      times: fields.flatMap(({ times }) => times),
    };
  });
}

function describeSpans(body: Buffer, keys: AttributeKeys): BackgroundSpan[] {
  return Array.from(iterateSpans(body), ({ resource, attributes, events, startTimeUnixNano, endTimeUnixNano }) => {
    const readText = (key: string): string => {
      const value = attributes.findLast(([candidate]) => candidate === key)?.[1];
      return typeof value === 'string' ? value : '';
    };
    return {
      service: resource.serviceName,
      method: readText(keys.method),
      url: readText(keys.url),
      durationNs: Number(endTimeUnixNano - startTimeUnixNano),
      hasException: [...attributes, ...events.flatMap((event) => event.attributes)].some(([key]) =>
        exceptionKeys.has(key),
      ),
    };
  });
}

/** Returns the export for the pass that starts at `passStartMs`. `mask` has 16 bytes, and is unique to that pass. */
export function fillTemplate({ body, ids, uuids, times }: ExportTemplate, passStartMs: number, mask: Buffer): Buffer {
  const copy = Buffer.from(body);
  for (const offset of ids) {
    // The byte before an ID is its length.
    const length = copy.readUInt8(offset - 1);
    for (let word = 0; word < length; word += 4)
      copy.writeInt32LE(copy.readInt32LE(offset + word) ^ mask.readInt32LE(word), offset + word);
  }
  const uuidSuffix = mask.toString('hex', 0, 4);
  for (const offset of uuids) copy.write(uuidSuffix, offset + uuidSuffixOffset, 'latin1');
  const passStartNs = BigInt(passStartMs) * nsPerMs;
  for (const { offset, sincePassStartNs } of times) copy.writeBigUInt64LE(passStartNs + sincePassStartNs, offset);
  return copy;
}
