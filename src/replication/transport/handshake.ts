/**
 * The signals that open a connection and keep it alive (rule B3). The dialer sends `hello`. The other node answers
 * `welcome` or `refuse`. After a `welcome`, the dialer may still `refuse`. A node refuses a peer that speaks another
 * protocol, belongs to another cluster, has the same name, or is not the expected node. It also refuses when one of the
 * two cannot read the format level of the other.
 */
import { formatCertificateNames } from '../../platform/certificates.ts';
import type { TlsIdentity } from '../../platform/pipe.ts';
import { findClusterMismatch } from '../../raft/cluster-epoch.ts';
import { formatReleases } from '../../raft/format-level.ts';
import { isNodeId, type NodeId, toNodeId } from '../../raft/types.ts';
import { oneOf, nodeId, nullable, type Read, shortString, variants } from '../../store/shape.ts';
import { packFields, FrameError, readHeader } from './fields.ts';
import { encodeFrame, type Frame, fieldsOf } from './frame.ts';
import { hello, type Hello, type Refusal, refusalCodes, longText } from './transport.ts';
import { manualPage } from '../../common/program-files.ts';

export type Signal = Read<typeof anySignal>;
const anySignal = variants('signal', {
  /** `to` is the node that the dialer expects at this address; null at the address of `--join`, where any may be. */
  hello: { to: nullable(nodeId), channel: oneOf(['control', 'bulk']), hello: validHello },
  welcome: { hello: validHello },
  refuse: { code: refusalCode, sentence: longText },
  ping: {},
  pong: {},
});

function validHello(value: unknown): Hello {
  const read = hello(value);
  // The log shows it on a terminal, even if it is that of a stranger.
  if (!isNodeId(read.node)) throw new FrameError('a name that no node can have');
  if (toNodeId(read.replica) !== read.node) throw new FrameError('a hello whose replica belongs to another node');
  return read;
}

function refusalCode(value: unknown): Refusal['code'] {
  const code = shortString(value);
  return refusalCodes.find((one) => one === code) ?? 'other';
}

/** The largest frame that is taken from a peer before it is admitted. */
export const handshakeBytesMax = 4 * 1024;
/** It has the same numbers for format levels, and other meanings. */
const earlyBuild = '0.2.0-dev';

export function encodeSignal(signal: Signal): Uint8Array[] {
  return encodeFrame(packFields(signal));
}

/** The signal in a frame, or null when it is a message. Throws `FrameError`. */
export function decodeSignal(frame: Frame): Signal | null {
  // A message has `kind` where a signal has `signal`; both decoders check all they use.
  const fields = fieldsOf(frame);
  if (!fields.has('signal')) return null;
  if (frame.body.length > 0) throw new FrameError('a signal with a body');
  return readHeader(() => anySignal(fields));
}

/**
 * Why `own` refuses `theirs`, in a sentence for both sides; null when it does not.
 * @param expected the node that should answer; null when any node may
 */
export function refusalOf(own: Hello, theirs: Hello, expected: NodeId | null): Refusal | null {
  if (theirs.protocol !== own.protocol) {
    const message = `${own.node} and ${theirs.node} run versions that cannot talk to each other (protocol ${own.protocol} and ${theirs.protocol}): run the same version on both`;
    return { code: 'protocol', sentence: message };
  }
  if (theirs.version === earlyBuild) {
    const message = `${theirs.node} runs Quorate ${theirs.version}, which cannot be in one cluster with Quorate ${own.version}: stop all nodes, then start Quorate ${own.version} on all of them`;
    return { code: 'protocol', sentence: message };
  }
  if (theirs.node === own.node) {
    const message = `${own.node} was reached by a node of the same name, or by itself; give each node its own id and address in --cluster`;
    return { code: 'same-name', sentence: message };
  }
  if (expected !== null && theirs.node !== expected) {
    return misdirected(theirs.node, expected, own.node);
  }
  return findClusterMismatch(own, theirs) ?? formatRefusalOf(own, theirs) ?? formatRefusalOf(theirs, own);
}

/**
 * Why `node` cannot be in the cluster of `member`: its version does not read the format level in force. Otherwise null.
 */
export function formatRefusalOf(member: Hello, node: Hello): Refusal | null {
  const level = member.formatLevel;
  if (level === null || (level >= node.formats.oldest && level <= node.formats.newest)) return null;
  const runs = `${node.node} runs Quorate ${node.version}, and the cluster of ${member.node} is at format level ${level}`;
  const message =
    level > node.formats.newest
      ? `${runs}: start ${node.node} with Quorate ${formatReleases[level] ?? member.version} or newer`
      : `${runs}: upgrade the cluster to a version in between first (${manualPage('upgrade')})`;
  return { code: 'format-level', sentence: message };
}

/** Why the other side is refused before it has said anything; null when it may speak. */
export const strangerOf = (proof: TlsIdentity | undefined): Refusal | null =>
  proof?.kind === 'refused' ? { code: 'certificate', sentence: proof.reason } : null;

/** Why a node that says it is `node` is refused, by what TLS has proved about it; null when it may be `node`. */
export function impostureOf(proof: TlsIdentity | undefined, node: NodeId): Refusal | null {
  if (proof?.kind !== 'certificate' || proof.isAnyNode || proof.names.includes(node)) return null;
  const message = `it says that it is ${node}, but its certificate is for ${formatCertificateNames(proof.names)}: give each node a certificate with its own id`;
  return { code: 'certificate', sentence: message };
}

/** The refusal of `asks`, which expects the node `expected` at an address and finds `answers` there. */
export function misdirected(answers: NodeId, expected: NodeId, asks: NodeId): Refusal {
  const message = `${answers} answers at the address where ${asks} expects ${expected}: correct the addresses in --cluster`;
  return { code: 'misdirected', sentence: message };
}
