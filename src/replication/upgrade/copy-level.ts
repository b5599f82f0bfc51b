/**
 * Decides which format level a copy of the log announces to `quorate backup` or `quorate archive write`, which reject a
 * level that they do not know (rule BK6 in docs/protocol.md).
 */
import { badRequest } from '../../common/errors.ts';
import { minWritableFormatLevel } from '../../raft/format-level.ts';

/** No level up to this one adds anything to the log that a client of `minWritableFormatLevel` would misread or drop. */
const newestCompatibleLevel = 17;

/** Returns the level for the header of the copy. Throws `bad-request` if the client is too old. */
export function selectCopyLevel(logLevel: number, clientLevel: number): number {
  if (clientLevel < minWritableFormatLevel)
    throw badRequest(
      `this command is too old to copy the log (it reads format level ${clientLevel}): upgrade it to Quorate 1.2.0 or newer, and run it again`,
    );
  return logLevel <= newestCompatibleLevel ? Math.min(logLevel, clientLevel) : logLevel;
}
