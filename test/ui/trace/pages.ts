/** Makes pages of traces from a few words for each span, as a node would answer them. */
import { SpanColumns } from '../../../ui/trace/span-columns.ts';
import { type Trace, buildTrace } from '../../../ui/trace/trace.ts';
import { bytesField, type Encoded, fixed64Field, messageField, varintField } from '../../support/protobuf-writer.ts';
import { attribute } from '../../support/shop-model.ts';

export interface SpanWords {
  readonly id: number;
  readonly parent?: number;
  /** ms */
  readonly from: number;
  readonly to: number;
  readonly service?: string;
  readonly name?: string;
  readonly kind?: number;
  /** With a text: the message of the status. */
  readonly failed?: boolean | string;
  /** The message of an exception. */
  readonly exception?: string;
  readonly attributes?: Readonly<Record<string, string | number | boolean | readonly string[]>>;
}

/** ms since 1970 of the time 0 in the words of a span. */
export const originMs = 1_797_908_928_407;

const idOf = (id: number): Uint8Array => {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(BigInt(id));
  return bytes;
};

/** A KeyValue whose value is a list of texts. */
const list = (field: number, key: string, texts: readonly string[]): Encoded =>
  messageField(field, [
    bytesField(1, key),
    messageField(2, [
      messageField(
        5,
        texts.map((text) => messageField(1, [bytesField(1, text)])),
      ),
    ]),
  ]);

function pageOf(spans: readonly SpanWords[]): Uint8Array {
  const ns = (ms: number): bigint => (ms === -Infinity ? 0n : BigInt(Math.round((originMs + ms) * 1e3)) * 1_000n);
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
          messageField(1, [attribute(1, 'service.name', service), attribute(1, 'host.name', `${service}-1`)]),
          messageField(2, [
            messageField(1, [bytesField(1, 'tests')]),
            messageField(2, [
              bytesField(1, Buffer.alloc(16, 1)),
              bytesField(2, idOf(id)),
              ...(parent === undefined ? [] : [bytesField(4, idOf(parent))]),
              bytesField(5, name),
              varintField(6, kind),
              fixed64Field(7, ns(from)),
              fixed64Field(8, ns(to)),
              ...Object.entries(attributes).map(([key, value]) =>
                typeof value === 'object' ? list(9, key, value) : attribute(9, key, value),
              ),
              ...(exception === undefined
                ? []
                : [messageField(11, [bytesField(2, 'exception'), attribute(3, 'exception.message', exception)])]),
              ...(failed === false
                ? []
                : [messageField(15, [bytesField(2, failed === true ? 'it failed' : failed), varintField(3, 2)])]),
            ]),
          ]),
        ]),
    ),
  );
}

export function columnsOf(...pages: readonly (readonly SpanWords[])[]): SpanColumns {
  const columns = new SpanColumns();
  for (const page of pages) columns.add(pageOf(page));
  return columns;
}

export const traceOf = (...spans: readonly SpanWords[]): Trace => buildTrace(columnsOf(spans));
