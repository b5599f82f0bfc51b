/**
 * The record that precedes the first entry: the cluster ID, the position at which the log starts, and the configuration
 * at that position (rule E1 in docs/protocol.md). Bootstrap writes the record with the position of an empty log, and
 * every trim replaces it. Its configuration is never newer than its position: if the current members were paired with
 * an old index, a follower that replayed the log would revert to older configurations.
 *
 * `facts` is the serialized name of the log metadata (log-metadata.ts). `format` is the version of this record, whereas
 * `formatLevel` is the cluster-wide version of the entry, block and message formats.
 */
import type { LogBase } from '../../raft/types.ts';
import { supportedFormatLevels } from '../../raft/format-level.ts';
import { UnsupportedFormatError } from '../storage-errors.ts';
import { decodeJsonRecord, encodeJsonRecord, validateFields } from '../record.ts';
import {
  logIndex,
  storedPosition,
  optional,
  type Reader,
  type ReadersOf,
  shape,
  string,
  wholeNumber,
} from '../shape.ts';
import { configuration } from './configuration-record.ts';
import { storedMetadata } from './log-metadata.ts';

export interface BaseRecord extends LogBase {
  readonly clusterId: string;
}

const baseFields = {
  position: storedPosition,
  timeMs: wholeNumber,
  configuration,
  configurationIndex: logIndex,
  formatLevel: wholeNumber,
  facts: optional(storedMetadata),
} satisfies ReadersOf<LogBase>;
export const logBase: Reader<LogBase> = shape(baseFields);
const baseRecord: Reader<BaseRecord> = shape({ clusterId: string, ...baseFields });

const formatVersion = 1;
/** Version 2, which the 0.2.0-dev build wrote, has the same fields as version 1. */
const maxReadableFormatVersion = 2;
const location = 'log base record';

export function encodeBaseRecord(base: BaseRecord): Uint8Array {
  return encodeJsonRecord({ format: formatVersion, ...base });
}

/** Throws `CorruptionError`, or `UnsupportedFormatError` if the cluster's format level exceeds `maxFormatLevel`. */
export function decodeBaseRecord(record: Uint8Array, maxFormatLevel = supportedFormatLevels.newest): BaseRecord {
  const fields = decodeJsonRecord(record, location);
  const { format } = fields;
  if (typeof format === 'number' && format > maxReadableFormatVersion)
    throw new UnsupportedFormatError(location, `base format ${format}`);
  const base = validateFields(baseRecord, fields, location);
  if (base.formatLevel > maxFormatLevel) throw new UnsupportedFormatError(location, `format level ${base.formatLevel}`);
  return base;
}
