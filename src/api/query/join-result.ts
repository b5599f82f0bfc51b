/** The result of a step of a join, as a cell sends it to a gateway. Its keys are part of the wire format. */
import { Packr } from 'msgpackr';
import type { FindEnd, TraceBatch } from '../../query/join/join-source.ts';
import type { SpanBatch } from '../../query/tasks/span-batch.ts';

export interface JoinResult extends FindEnd {
  readonly traces?: TraceBatch;
  readonly spans?: SpanBatch;
}

const packr = new Packr({ useRecords: false, moreTypes: true, useBigIntExtension: true });

export const encodeJoinResult = (result: JoinResult): Buffer => packr.pack(result);

export const decodeJoinResult = (bytes: Buffer): JoinResult => packr.unpack(bytes) as JoinResult;
