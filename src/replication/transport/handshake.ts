/**
 * The signals that open a connection and keep it alive (rule B3 in docs/protocol.md). The dialer sends `hello`, and the
 * other node responds with `welcome` or `refuse`. The dialer may still send `refuse` after a `welcome`. A node rejects
 * a peer that speaks another protocol version, belongs to another cluster, has the same ID or is not the expected node.
 * `TransportHandlers.admit` then checks the rest, including the format levels.
 */
import { formatCertificateNames } from '../../platform/certificates.ts';
import type { TlsIdentity } from '../../platform/pipe.ts';
import { findClusterMismatch } from '../../raft/cluster-id.ts';
import { isNodeId, type NodeId, toNodeId } from '../../raft/types.ts';
import { nodeId, nullable, oneOf, type Read, shortString, variants, wholeNumber } from '../../store/shape.ts';
import { packFields, FrameError, readHeader } from './frame-header.ts';
import { encodeFrame, type Frame, getHeaderFields } from './frame.ts';
import { hello, type Hello, type PeerRejection, rejectionCodes, longString } from './transport.ts';

export type Signal = Read<typeof signalSchema>;
const signalSchema = variants('signal', {
  /** `to` is the node that the dialer expects. It is null for the `--join` address, where any member may respond. */
  hello: { to: nullable(nodeId), channel: oneOf(['control', 'bulk']), hello: readValidHello },
  welcome: { hello: readValidHello },
  refuse: { code: readRejectionCode, sentence: longString },
  /** May have a `padding` field, which every release ignores. */
  ping: {},
  /** `received` counts all bytes that the sender has read on this connection. Releases up to 1.1 omit it. */
  pong: { received: wholeNumber },
});

function readValidHello(value: unknown): Hello {
  const parsed = hello(value);
  // The ID is logged even for unknown peers, so it must be safe to print on a terminal.
  if (!isNodeId(parsed.node)) throw new FrameError('invalid node ID');
  if (toNodeId(parsed.replica) !== parsed.node) throw new FrameError('replica ID in hello does not match the node ID');
  return parsed;
}

function readRejectionCode(value: unknown): PeerRejection['code'] {
  const code = shortString(value);
  return rejectionCodes.find((candidate) => candidate === code) ?? 'other';
}

/** The maximum frame size before a peer is admitted. */
export const maxHandshakeBytes = 4 * 1024;

export function encodeSignal(signal: Signal): Uint8Array[] {
  return encodeFrame(packFields(signal));
}

/** Returns a ping that is larger than any packet, including a jumbo frame. Only an admitted peer may send it. */
export const encodeLargePing = (): Uint8Array[] =>
  encodeFrame(packFields({ signal: 'ping', padding: ' '.repeat(12 * 1024) }));

/** Returns the signal in a frame, or null if the frame holds a message. Throws `FrameError`. */
export function decodeSignal(frame: Frame): Signal | null {
  // A message has a `kind` field where a signal has `signal`. Each decoder validates all the fields that it uses.
  const fields = getHeaderFields(frame);
  if (!fields.has('signal')) return null;
  if (frame.body.length > 0) throw new FrameError('unexpected body in signal');
  return readHeader(() => signalSchema(fields));
}

/**
 * Checks that two nodes are compatible. Returns null if they are, or else a rejection whose message both nodes can log.
 * `expectedNode` is the node that should be at this address, or null for any node.
 */
export function checkPeerCompatibility(
  localHello: Hello,
  peerHello: Hello,
  expectedNode: NodeId | null,
): PeerRejection | null {
  if (peerHello.protocol !== localHello.protocol) {
    const message = `${localHello.node} and ${peerHello.node} use incompatible protocol versions (${localHello.protocol} and ${peerHello.protocol}): run the same Quorate version on both`;
    return { code: 'protocol', sentence: message };
  }
  if (peerHello.node === localHello.node) {
    const message = `${localHello.node} connected to itself or to another node with the same ID: give each node a unique ID and address in --cluster`;
    return { code: 'same-name', sentence: message };
  }
  if (expectedNode !== null && peerHello.node !== expectedNode) {
    return createMisdirectedRejection(peerHello.node, expectedNode, localHello.node);
  }
  return findClusterMismatch(localHello, peerHello);
}

/** Returns a rejection if TLS authentication failed, or null if the handshake may proceed. */
export const checkTlsAuthentication = (identity: TlsIdentity | undefined): PeerRejection | null =>
  identity?.kind === 'refused' ? { code: 'certificate', sentence: identity.reason } : null;

/** Returns a rejection if the peer claims to be `node` but its certificate names another node, or null otherwise. */
export function checkCertificateName(identity: TlsIdentity | undefined, node: NodeId): PeerRejection | null {
  if (identity?.kind !== 'certificate' || identity.isAnyNode || identity.names.includes(node)) return null;
  const message = `the peer claims to be ${node}, but its certificate is for ${formatCertificateNames(identity.names)}: issue each node a certificate for its own ID`;
  return { code: 'certificate', sentence: message };
}

/** Creates the rejection for when `dialer` expects `expectedNode` at an address but reaches `responder`. */
export function createMisdirectedRejection(responder: NodeId, expectedNode: NodeId, dialer: NodeId): PeerRejection {
  const message = `${dialer} expected ${expectedNode} at this address but reached ${responder}: check the addresses in --cluster`;
  return { code: 'misdirected', sentence: message };
}
