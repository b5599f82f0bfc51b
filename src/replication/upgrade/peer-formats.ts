/** Checks in the handshake that two nodes can read each other's format level (rule B4 in docs/protocol.md). */
import { getManualPagePath } from '../../common/program-files.ts';
import { firstReleaseByFormatLevel } from '../../raft/format-level.ts';
import type { Hello, PeerRejection } from '../transport/transport.ts';

/** Returns a rejection whose message both nodes can log, or null if they are compatible. */
export const checkPeerFormats = (localHello: Hello, peerHello: Hello): PeerRejection | null =>
  checkFormatLevel(localHello, peerHello) ?? checkFormatLevel(peerHello, localHello);

/** Returns a rejection if `reader` cannot read the format level of `reporter`'s cluster, or null if it can. */
function checkFormatLevel(reporter: Hello, reader: Hello): PeerRejection | null {
  const level = reporter.formatLevel;
  if (level === null || (level >= reader.formats.oldest && level <= reader.formats.newest)) return null;
  const flag = reader.maxFormatLevel === undefined ? '' : ` with --max-format-level ${reader.maxFormatLevel}`;
  const context = `${reader.node} runs Quorate ${reader.version}${flag}, but the cluster is at format level ${level} according to ${reporter.node}`;
  const reject = (advice: string): PeerRejection => ({ code: 'format-level', sentence: `${context}: ${advice}` });
  if (level < reader.formats.oldest)
    return reject(`upgrade the cluster to an intermediate version first (see ${getManualPagePath('upgrade')})`);
  if (reader.maxFormatLevel !== undefined)
    return reject(`a level cannot be lowered, so start ${reader.node} without the flag`);
  return reject(`start ${reader.node} with Quorate ${firstReleaseByFormatLevel[level] ?? reporter.version} or newer`);
}
