/** Builds traces from compact span specs, by encoding them as the OTLP pages that a node would return. */
import { SpanColumnTable } from '../../../ui/trace/span-columns.ts';
import { type Trace, buildTrace } from '../../../ui/trace/trace.ts';
import {
  bytesField,
  type EncodedProtobuf,
  fixed64Field,
  messageField,
  varintField,
} from '../../support/protobuf-writer.ts';
import { encodeAttribute } from '../../support/shop-model.ts';

export interface SpanSpec {
  readonly id: number;
  readonly parent?: number;
  /** The start time, in milliseconds since `originMs`, or -Infinity for a missing timestamp. `to` is the end time. */
  readonly from: number;
  readonly to: number;
  readonly service?: string;
  readonly name?: string;
  readonly kind?: number;
  /** A string is used as the status message. */
  readonly failed?: boolean | string;
  /** The message of an exception event. */
  readonly exception?: string;
  readonly attributes?: Readonly<Record<string, string | number | boolean | readonly string[]>>;
}

/** The Unix time that corresponds to 0 in a `SpanSpec`. */
export const originMs = 1_797_908_928_407;

const encodeSpanId = (id: number): Uint8Array => {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(BigInt(id));
  return bytes;
};

/** Encodes a KeyValue whose value is an array of strings. */
const encodeArrayAttribute = (field: number, key: string, values: readonly string[]): EncodedProtobuf =>
  messageField(field, [
    bytesField(1, key),
    messageField(2, [
      messageField(
        5,
        values.map((text) => messageField(1, [bytesField(1, text)])),
      ),
    ]),
  ]);

function encodePage(spans: readonly SpanSpec[]): Uint8Array {
  const toUnixNano = (ms: number): bigint =>
    ms === -Infinity ? 0n : BigInt(Math.round((originMs + ms) * 1e3)) * 1_000n;
  return Buffer.concat(
    spans.map(
      ({
        id,
        parent,
        from,
        to,
        service = 'shop',
        name = 'work',
        kind = 1,
        failed = false,
        exception,
        attributes = {},
      }) =>
        messageField(1, [
          messageField(1, [
            encodeAttribute(1, 'service.name', service),
            encodeAttribute(1, 'host.name', `${service}-1`),
          ]),
          messageField(2, [
            messageField(1, [bytesField(1, 'tests')]),
            messageField(2, [
              bytesField(1, Buffer.alloc(16, 1)),
              bytesField(2, encodeSpanId(id)),
              ...(parent === undefined ? [] : [bytesField(4, encodeSpanId(parent))]),
              bytesField(5, name),
              varintField(6, kind),
              fixed64Field(7, toUnixNano(from)),
              fixed64Field(8, toUnixNano(to)),
              ...Object.entries(attributes).map(([key, value]) =>
                typeof value === 'object' ? encodeArrayAttribute(9, key, value) : encodeAttribute(9, key, value),
              ),
              ...(exception === undefined
                ? []
                : [messageField(11, [bytesField(2, 'exception'), encodeAttribute(3, 'exception.message', exception)])]),
              ...(failed === false
                ? []
                : [messageField(15, [bytesField(2, failed === true ? 'it failed' : failed), varintField(3, 2)])]),
            ]),
          ]),
        ]),
    ),
  );
}

export function createColumns(...pages: readonly (readonly SpanSpec[])[]): SpanColumnTable {
  const columns = new SpanColumnTable();
  for (const page of pages) columns.addPage(encodePage(page));
  return columns;
}

export const createTrace = (...spans: readonly SpanSpec[]): Trace => buildTrace(createColumns(spans));
