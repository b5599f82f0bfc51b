/** Samples the attributes of log records, for listings. */
import { eventNameKey } from '../../otlp/constants.ts';
import { readFieldValues } from '../../otlp/encoded-fields.ts';
import { findEncodedBodyEntries } from '../../otlp/logs/body-entries.ts';
import { addSeverityNames, encodeEventAttribute, readEventAttributes } from '../../otlp/logs/record-event.ts';
import { bodyKey } from '../../otlp/logs/stored-record.ts';
import { AttributeRanges, eventAttributesTag, eventsTag } from '../../otlp/span-fields.ts';
import { compilePruner } from '../filter/pruning.ts';
import { decodeSpanName } from '../filter/string-predicates.ts';
import { everySpan } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import type { StoredSpan } from '../spans/block-spans.ts';
import { type CandidateBlock, findCandidateBlocks } from '../scan/candidate-blocks.ts';
import { listInSpreadOrder, sampleBlocks } from '../scan/sample.ts';
import type { ListingFilter } from '../scan/summaries.ts';

const maxSampledWindows = 64;

/**
 * Visits the attributes by which the sampled records can be found, including their severities, event names and body
 * entries. Resolves with true if the sample is known to be incomplete. A restricted client is never told so, because
 * the index does not show which blocks have visible records.
 */
export async function sampleRecordAttributes(
  view: ReadView,
  { time, service }: ListingFilter,
  visit: (bytes: Uint8Array, attributes: AttributeRanges) => void,
): Promise<boolean> {
  const [windows, pruner] = [view.windows(time, 'records'), compilePruner(everySpan, 'records')];
  const blocks: CandidateBlock[] = [];
  for (const window of listInSpreadOrder(windows).slice(0, maxSampledWindows))
    for (const block of await findCandidateBlocks(window, pruner, time, view)) blocks.push(block);
  const visibility = view.visibility.narrow(service === null ? null : [service]).select('records');
  const sample = await sampleBlocks({ ...view, visibility }, blocks, time, (records) =>
    records((record) => visit(...readSearchableAttributes(record))),
  );
  return !view.visibility.isRestricted && (windows.length > maxSampledWindows || sample.blocks < sample.of);
}

function readSearchableAttributes({ bytes, fields }: StoredSpan): [bytes: Uint8Array, attributes: AttributeRanges] {
  const storedEvents = readFieldValues(bytes.subarray(fields.start, fields.end), eventsTag);
  const event = Buffer.concat([
    ...storedEvents.map((stored) => addSeverityNames(stored, fields.kind, 'matching')),
    ...(fields.nameLength === 0 ? [] : [encodeEventAttribute(eventNameKey, decodeSpanName(bytes, fields))]),
  ]);
  const body = readEventAttributes(event).get(bodyKey);
  const entries = body === undefined ? [] : findEncodedBodyEntries(body, null);
  const ranges = new AttributeRanges();
  for (const { byteOffset, length } of [...readFieldValues(event, eventAttributesTag), ...entries])
    ranges.add(byteOffset - event.byteOffset, byteOffset - event.byteOffset + length);
  return [event, ranges];
}
