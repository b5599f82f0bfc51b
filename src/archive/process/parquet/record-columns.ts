/** Builds the Parquet columns that are specific to log records, for one batch of rows. */
import { readFields } from '../../../otlp/encoded-fields.ts';
import { maxSeverityNumber } from '../../../otlp/logs/record-event.ts';
import { bodyKey, missingSpanId, severityKey, storedRecordTags } from '../../../otlp/logs/stored-record.ts';
import { kindTag } from '../../../otlp/span-tags.ts';
import { WireReader } from '../../../otlp/wire.ts';
import type { SpanRow } from './row-groups.ts';
import type { SpanColumns } from './span-columns.ts';
import { ArrowStringColumn, AttributeColumn } from './string-column.ts';

const missingSpanIdHex = Buffer.from(missingSpanId.toHex());
const [bodyKeyBytes, severityKeyBytes] = [Buffer.from(bodyKey), Buffer.from(severityKey)];

export class RecordColumns {
  /** Empty for a record without a span ID. */
  readonly spanId = new ArrowStringColumn();
  /** The W3C trace flags, which are the low byte of the record's flags. */
  readonly traceFlags: Int32Array;
  readonly severityText = new ArrowStringColumn();
  /** 0 for a value that OTLP does not define. */
  readonly severityNumber: Int32Array;
  readonly body = new ArrowStringColumn();
  readonly attributes = new AttributeColumn();

  /**
   * `spans` holds the same rows, decoded as spans with one event each. Do not call `makeKeysUnique` on its event
   * attributes first: the body and severity text are found by key, and would be missed if renamed.
   */
  constructor(rows: readonly SpanRow[], spans: SpanColumns) {
    this.traceFlags = new Int32Array(rows.length);
    this.severityNumber = new Int32Array(rows.length);
    for (const [row, { raw, start, end }] of rows.entries()) {
      for (const { tag, value } of readFields(raw.subarray(start, end)))
        if (tag === storedRecordTags.flags) this.traceFlags[row] = value[0] ?? 0;
        else if (tag === kindTag) {
          // A stored record keeps its severity number in the field for the span kind.
          const severity = new WireReader(value).readUint32();
          this.severityNumber[row] = severity > maxSeverityNumber ? 0 : severity;
        }
      const spanId = spans.spanId.at(row);
      if (spanId.equals(missingSpanIdHex)) this.spanId.addEmpty();
      else this.spanId.add(spanId);
      this.#splitAttributes(spans.eventAttributes, row);
    }
    this.attributes.makeKeysUnique();
  }

  /** Moves the body and the severity text, which are stored as trailing attributes, into their own columns. */
  #splitAttributes({ lists, keys, values }: AttributeColumn, row: number): void {
    const [first = 0, end = 0] = lists.offsets.subarray(row, row + 2);
    let attributesEnd = end;
    for (const [key, column] of [
      [bodyKeyBytes, this.body],
      [severityKeyBytes, this.severityText],
    ] as const)
      if (attributesEnd > first && keys.at(attributesEnd - 1).equals(key)) {
        attributesEnd -= 1;
        column.add(values.at(attributesEnd));
      } else column.addEmpty();
    for (let index = first; index < attributesEnd; index += 1) this.attributes.add(keys.at(index), values.at(index));
    this.attributes.endRow();
  }
}
