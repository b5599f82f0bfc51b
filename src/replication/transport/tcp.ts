/**
 * The default transport, which keeps a control and a bulk connection to every peer.
 *
 * Each node dials every peer and sends only on the connections that it dialed. On accepted connections it only reads
 * and responds to pings. Two nodes therefore have four connections between them, and simultaneous dials do not
 * conflict. If the network fails in one direction, only the messages in that direction stop.
 *
 * When a control connection fails, the bulk connection is replaced too, because it shares the path and would take
 * longer to time out. The reverse does not hold: elections and reads must survive a congested bulk connection.
 */
import { limits } from '../../common/limits.ts';
import { formatCertificateNames } from '../../platform/certificates.ts';
import type { Clock } from '../../platform/clock.ts';
import { unresolvedNameMessage, allInterfaces } from '../../platform/hosts.ts';
import {
  type Address,
  parseHostPort,
  type Pipe,
  type PipeListener,
  type PipeNetwork,
  type TlsIdentity,
} from '../../platform/pipe.ts';
import type { Random } from '../../platform/random.ts';
import type { NodeId } from '../../raft/types.ts';
import { decodeMessage, encodeMessage, getPayloadBytes } from './codec.ts';
import { closedByPeerReason, Connection } from './connection.ts';
import { type Delivery, failedDelivery } from './delivery.ts';
import { FrameError } from './frame-header.ts';
import {
  checkCertificateName,
  createMisdirectedRejection,
  checkPeerCompatibility,
  type Signal,
  checkTlsAuthentication,
} from './handshake.ts';
import { OutboundConnection, type OutboundConnectionOptions } from './outbound-connection.ts';
import {
  type BrokenLink,
  canReadMessage,
  type Channel,
  type Hello,
  type PeerMessage,
  type PeerRejection,
  type Transport,
  type TransportHandlers,
  truncateLongString,
} from './transport.ts';

export interface TcpTransportOptions {
  readonly self: NodeId;
  /** Port 0 picks any free port, which `address` then reports. */
  readonly listen: Address;
  /** The `--join` address. It is dialed to discover the members while `setPeers` has provided none. */
  readonly join?: Address;
  readonly network: PipeNetwork;
  readonly clock: Clock;
  readonly random: Random;
  readonly log?: (line: string) => void;
  /** Receives messages about unidentified connections, which anyone can trigger at any rate. Defaults to `log`. */
  readonly logUnknownPeer?: (line: string) => void;
}

/** The delay before reconnecting, which lets recently written bytes be sent. */
const reconnectDelayMs = 10;
/** A deliberate reconnect, which is not logged as a failure. */
const helloChangedReason = 'reconnecting to announce a change';
/** The log subject for all connections that have not been identified as a node. */
const unknownPeersSubject = 'strangers';

type RunningState = { readonly hello: () => Hello; readonly handlers: TransportHandlers };
/** The admitted peer of an inbound connection. `name` identifies the connection, and is also used in log messages. */
type InboundPeer = { readonly hello: Hello; readonly name: string };

type OutboundHandlers = Pick<OutboundConnectionOptions, 'onUp' | 'onDown' | 'onFailed' | 'onRejected'>;

export class TcpTransport implements Transport {
  readonly #options: TcpTransportOptions;
  #addressesByPeer: ReadonlyMap<NodeId, readonly string[]> = new Map();
  readonly #outboundConnections = new Map<NodeId, Record<Channel, OutboundConnection>>();
  #joinConnection: OutboundConnection | null = null;
  /** The last error of each outbound connection that is down. */
  readonly #linkErrors: Readonly<Record<Channel, Map<NodeId, string>>> = { control: new Map(), bulk: new Map() };
  /** Admitted inbound connections, keyed by channel and node. */
  readonly #inboundConnections = new Map<string, Connection>();
  /** Inbound connections whose peer has not identified itself yet. */
  readonly #unidentifiedConnections = new Set<Connection>();
  /** Admitted control connections from nodes that are not in the peer list, keyed like `#inboundConnections`. */
  readonly #unlistedPeers = new Map<string, Hello>();
  #runningState: RunningState | null = null;
  #listener: PipeListener | null = null;
  #cancelReconnect: (() => void) | null = null;
  /** The last message logged for each subject: an outbound peer, an inbound peer, or all unknown peers together. */
  readonly #lastLoggedBySubject = new Map<string, string>();

  constructor(options: TcpTransportOptions) {
    this.#options = options;
  }

  /** The bound address, with the actual port. Null before `start`. */
  get address(): Address | null {
    return this.#listener?.address ?? null;
  }

  async start(hello: () => Hello, handlers: TransportHandlers): Promise<void> {
    if (this.#runningState !== null) throw new Error('the transport is already running');
    this.#runningState = { hello, handlers };
    const { listen, network } = this.#options;
    const accept = (pipe: Pipe): void => this.#accept(pipe);
    this.#listener = await network.listen(listen, accept).catch((error: unknown) => {
      if ((error as NodeJS.ErrnoException).code !== 'EADDRNOTAVAIL') throw error;
      // No interface has this address. It may be a NAT address that routes here, so listen on all interfaces.
      return network.listen({ ...listen, host: allInterfaces }, accept);
    });
    this.#dialAll();
  }

  setPeers(peers: ReadonlyMap<NodeId, readonly string[]>): void {
    this.#addressesByPeer = new Map([...peers].filter(([peer]) => peer !== this.#options.self));
    if (this.#listener !== null && this.#runningState !== null) this.#dialAll();
  }

  #dialAll(): void {
    for (const [peer, pair] of this.#outboundConnections) {
      if (this.#addressesByPeer.has(peer)) continue;
      this.#outboundConnections.delete(peer);
      closeBothChannels(pair, `${peer} is no longer a member`);
      this.#linkErrors.control.delete(peer);
      this.#linkErrors.bulk.delete(peer);
    }
    for (const peer of this.#addressesByPeer.keys()) {
      if (this.#outboundConnections.has(peer)) continue;
      const pair = { control: this.#createOutbound(peer, 'control'), bulk: this.#createOutbound(peer, 'bulk') };
      this.#outboundConnections.set(peer, pair);
      pair.control.dial();
      pair.bulk.dial();
    }
    const { join } = this.#options;
    if (join === undefined) return;
    if (this.#addressesByPeer.size > 0) {
      this.#joinConnection?.close('cluster members discovered');
      this.#joinConnection = null;
    } else if (this.#joinConnection === null) {
      this.#joinConnection = this.#createOutbound(null, 'control');
      this.#joinConnection.dial();
    }
  }

  send(to: NodeId, channel: Channel, message: PeerMessage): boolean {
    const outbound = this.#outboundConnections.get(to)?.[channel];
    // Avoid encoding a message that would be dropped. Otherwise a broken connection would cost more than a working one.
    if (outbound === undefined || !outbound.hasRoom(getPayloadBytes(message))) return false;
    const { peerHello } = outbound;
    if (peerHello === null || !canReadMessage(peerHello.formats, message)) return false;
    return outbound.send(encodeMessage(message));
  }

  trackBulk(to: NodeId): Delivery {
    return this.#outboundConnections.get(to)?.bulk.trackDelivery() ?? failedDelivery;
  }

  getReceivedBulkBytes(from: NodeId): number {
    return this.#inboundConnections.get(nameInboundConnection('bulk', from))?.receivedBodyBytes ?? 0;
  }

  get brokenLinks(): readonly BrokenLink[] {
    const { control, bulk } = this.#linkErrors;
    return [
      ...[...control].map(([to, error]) => ({ to, channel: 'control', error }) as const),
      ...[...bulk].flatMap(([to, error]) => (control.has(to) ? [] : [{ to, channel: 'bulk', error } as const])),
    ];
  }

  onHelloChanged(): void {
    if (this.#runningState === null || this.#cancelReconnect !== null) return;
    this.#cancelReconnect = this.#options.clock.after(reconnectDelayMs, () => {
      this.#cancelReconnect = null;
      const reason = helloChangedReason;
      for (const connection of [...this.#inboundConnections.values()]) connection.close(reason);
      for (const { control, bulk } of this.#outboundConnections.values()) {
        control.reconnect(reason);
        bulk.reconnect(reason);
      }
      this.#joinConnection?.reconnect(reason);
    });
  }

  async close(): Promise<void> {
    this.#runningState = null;
    this.#cancelReconnect?.();
    for (const pair of this.#outboundConnections.values()) closeBothChannels(pair, 'this node is stopping');
    this.#joinConnection?.close('this node is stopping');
    for (const connection of [...this.#inboundConnections.values(), ...this.#unidentifiedConnections])
      connection.close('this node is stopping');
    await this.#listener?.close();
  }

  #createOutbound(peer: NodeId | null, channel: Channel): OutboundConnection {
    const { network, clock, random, join } = this.#options;
    return new OutboundConnection({
      peer,
      channel,
      getAddresses: () => {
        if (peer === null) return join === undefined ? [] : [join];
        return (this.#addressesByPeer.get(peer) ?? []).flatMap((text) => parseHostPort(text) ?? []);
      },
      network,
      clock,
      random,
      getHello: () => this.#getHello(),
      checkHello: (hello) => this.#checkHello(hello, peer),
      ...(peer !== null && channel === 'bulk' ? this.#createBulkHandlers(peer) : this.#createControlHandlers(peer)),
    });
  }

  #createControlHandlers(peer: NodeId | null): OutboundHandlers {
    const name = peer ?? 'the --join node';
    const recordError = (error: string): void => {
      if (peer !== null) this.#linkErrors.control.set(peer, truncateLongString(error));
    };
    return {
      onUp: (hello, identity) => {
        this.#linkErrors.control.delete(hello.node);
        // An error from while the peer was unreachable is outdated, and must not be blamed on the bulk channel.
        if (this.#linkErrors.bulk.delete(hello.node)) this.#outboundConnections.get(hello.node)?.bulk.redialNow();
        const plaintextNote = identity?.kind === 'plain' ? ` without TLS (${identity.reason})` : '';
        this.#log(name, `connected to ${hello.node}${plaintextNote}`);
        this.#runningState?.handlers.onUp(hello);
      },
      onDown: (reason) => {
        if (reason !== helloChangedReason) {
          recordError(reason);
          this.#log(name, `lost connection to ${name}: ${reason}`);
        }
        if (peer === null) return;
        if (this.#runningState !== null) this.#outboundConnections.get(peer)?.bulk.reconnect(reason);
        this.#runningState?.handlers.onDown(peer);
      },
      onFailed: (reason) => {
        if (reason === helloChangedReason) return;
        recordError(reason);
        this.#log(name, `failed to connect to ${name} (${reason}); will retry. ${suggestFix(reason, name)}`);
      },
      onRejected: (rejection, isFromPeer) => {
        const error = describeRejection(name, rejection, isFromPeer);
        recordError(error);
        this.#log(name, error);
        if (isFromPeer && peer !== null) this.#reportRejection(peer, rejection);
      },
    };
  }

  /** Logs only the failures that do not also affect the control connection. */
  #createBulkHandlers(peer: NodeId): OutboundHandlers {
    const subject = `bulk connection to ${peer}`;
    const recordFailure = (reason: string): void => {
      if (reason === helloChangedReason) return;
      this.#linkErrors.bulk.set(peer, truncateLongString(reason));
      // A peer that stops closes both connections, in either order.
      if (this.#outboundConnections.get(peer)?.control.peerHello != null && reason !== closedByPeerReason)
        this.#log(subject, `${subject} failed, although the control connection works (${reason}); will retry`);
    };
    const recordRecovery = (): void => {
      this.#linkErrors.bulk.delete(peer);
      if (this.#lastLoggedBySubject.has(subject)) this.#log(subject, `${subject} restored`);
    };
    return {
      onUp: () => {
        // The handshake also succeeds on a link that loses only large packets.
        if (this.#linkErrors.bulk.has(peer)) this.#outboundConnections.get(peer)?.bulk.sendLargePing(recordRecovery);
        else recordRecovery();
      },
      onDown: recordFailure,
      onFailed: recordFailure,
      onRejected: (rejection, isFromPeer) => recordFailure(describeRejection(peer, rejection, isFromPeer)),
    };
  }

  #reportRejection(peer: NodeId, { code, sentence }: PeerRejection): void {
    this.#runningState?.handlers.onRejected(peer, { code, sentence });
  }

  #getHello(): Hello {
    if (this.#runningState === null) throw new Error('the transport is not running');
    return this.#runningState.hello();
  }

  #checkHello(peerHello: Hello, expectedNode: NodeId | null): PeerRejection | null {
    if (this.#runningState === null) return { code: 'busy', sentence: `${this.#options.self} is stopping` };
    return (
      checkPeerCompatibility(this.#getHello(), peerHello, expectedNode) ?? this.#runningState.handlers.admit(peerHello)
    );
  }

  #accept(pipe: Pipe): void {
    if (this.#runningState === null) {
      pipe.close();
      return;
    }
    // A real node identifies itself immediately, so evicting the oldest unidentified connection keeps a connection
    // flood from locking out real nodes.
    const [oldest] = this.#unidentifiedConnections;
    if (this.#unidentifiedConnections.size >= limits.pendingHandshakesMax) oldest?.close('too many pending handshakes');
    let peer: InboundPeer | null = null;
    const connection = new Connection(pipe, this.#options.clock, {
      onSignal: (signal) => {
        if (peer === null && signal.signal === 'refuse' && pipe.identity?.kind === 'certificate') {
          const names = formatCertificateNames(pipe.identity.names);
          this.#log(unknownPeersSubject, `rejected by ${names}: ${signal.sentence}`);
          connection.close(signal.sentence);
        } else if (peer === null) peer = this.#handleHello(connection, signal, pipe.identity);
        else if (signal.signal === 'refuse') this.#onRejectedBy(peer.hello.node, connection, signal);
        else throw new FrameError(`unexpected ${signal.signal} signal`);
      },
      onMessage: (frame) => {
        if (peer === null) throw new FrameError('message received before the handshake');
        const message = decodeMessage(frame);
        if (message.kind === 'raft' && message.message.from !== peer.hello.replica) {
          throw new FrameError(
            `message from ${message.message.from} received on a connection from ${peer.hello.replica}`,
          );
        }
        this.#runningState?.handlers.onMessage(peer.hello, message);
      },
      onClosed: (reason, isProtocolError) => {
        this.#unidentifiedConnections.delete(connection);
        if (peer !== null && this.#inboundConnections.get(peer.name) === connection) {
          this.#inboundConnections.delete(peer.name);
          this.#onUnlistedClosed(peer.hello.node, peer.name);
        }
        if (!isProtocolError) return;
        if (peer === null) this.#log(unknownPeersSubject, `closed connection from an unknown peer: ${reason}`);
        else this.#log(peer.name, `closed ${peer.name}: ${reason}`);
      },
    });
    this.#unidentifiedConnections.add(connection);
    const rejection = checkTlsAuthentication(pipe.identity);
    if (rejection === null) return;
    this.#log(unknownPeersSubject, `rejected peer connection: ${rejection.sentence}`);
    connection.reject(rejection);
  }

  /** Handles the hello on a new connection. Returns the peer if it is admitted, or null. */
  #handleHello(connection: Connection, signal: Signal, identity: TlsIdentity | undefined): InboundPeer | null {
    if (signal.signal !== 'hello') throw new FrameError(`expected a hello signal, got ${signal.signal}`);
    const { hello, channel, to } = signal;
    const { self } = this.#options;
    const isWrongNode = to !== null && to !== self && hello.node !== self;
    const certificateRejection = checkCertificateName(identity, hello.node);
    const localRejection = certificateRejection ?? this.#checkDuplicateId(hello) ?? this.#checkHello(hello, null);
    // The peer was dialing another node, which may well admit it, so report only that the address is wrong.
    const rejection =
      isWrongNode && certificateRejection === null ? createMisdirectedRejection(self, to, hello.node) : localRejection;
    if (rejection !== null) {
      const subject = this.#addressesByPeer.has(hello.node) ? `from ${hello.node}` : unknownPeersSubject;
      this.#log(subject, `rejected peer ${hello.node}: ${rejection.sentence}`);
      connection.reject(rejection);
      return null;
    }
    const name = nameInboundConnection(channel, hello.node);
    this.#unidentifiedConnections.delete(connection);
    const previous = this.#inboundConnections.get(name);
    this.#inboundConnections.set(name, connection);
    previous?.close('replaced by a newer connection');
    connection.sendSignal({ signal: 'welcome', hello: this.#getHello() });
    connection.admit({ channel, role: 'listener' });
    this.#ensureOutbound(hello, channel);
    // This node does not dial nodes outside its peer list, so this connection is the only sign that the node is up.
    if (channel === 'control' && !this.#addressesByPeer.has(hello.node)) {
      this.#unlistedPeers.set(name, hello);
      this.#runningState?.handlers.onUp(hello);
    }
    return { hello, name };
  }

  /**
   * Rejects a node while another process with the same ID is still connected at another address, so that a duplicate ID
   * cannot displace a member. A node that has moved is admitted once its old connection times out.
   */
  #checkDuplicateId(hello: Hello): PeerRejection | null {
    const { node, boot, peer } = hello;
    const existing = this.#outboundConnections.get(node)?.control.peerHello;
    if (existing == null || existing.boot === boot || existing.peer === peer) return null;
    // An incompatible node, such as one from another cluster, gets the more specific rejection instead.
    if (checkPeerCompatibility(this.#getHello(), hello, null) !== null) return null;
    const message =
      `${node} is already connected from ${existing.peer}, but the process at ${peer} uses the same ID. ` +
      'Give each node a unique ID or, if the node has moved, wait for its old connection to time out';
    return { code: 'busy', sentence: message };
  }

  #onUnlistedClosed(node: NodeId, name: string): void {
    if (this.#unlistedPeers.delete(name) && !this.#addressesByPeer.has(node)) this.#runningState?.handlers.onDown(node);
  }

  /**
   * An inbound connection proves that the peer is up. Dials the peer immediately if there is no outbound connection,
   * and reconnects if the existing one leads to an earlier boot of the peer.
   */
  #ensureOutbound(hello: Hello, channel: Channel): void {
    const outbound = this.#outboundConnections.get(hello.node)?.[channel];
    if (outbound === undefined) return;
    if (outbound.peerHello === null) outbound.redialNow();
    else if (outbound.peerHello.boot !== hello.boot) outbound.reconnect(`${hello.node} restarted`);
  }

  #onRejectedBy(node: NodeId, connection: Connection, { code, sentence: message }: PeerRejection): void {
    this.#log(`from ${node}`, `rejected by ${node}: ${message}`);
    connection.close(message);
    this.#reportRejection(node, { code, sentence: message });
  }

  /** Suppresses repeated messages about a subject, because a rejected peer retries every two seconds. */
  #log(subject: string, line: string): void {
    if (this.#runningState === null || this.#lastLoggedBySubject.get(subject) === line) return;
    this.#lastLoggedBySubject.set(subject, line);
    const { log, logUnknownPeer = log } = this.#options;
    (subject === unknownPeersSubject ? logUnknownPeer : log)?.(line);
  }
}

const nameInboundConnection = (channel: Channel, from: NodeId): string => `${channel} connection from ${from}`;

const describeRejection = (peer: string, { sentence }: PeerRejection, isFromPeer: boolean): string =>
  `${isFromPeer ? 'rejected by' : 'rejected peer'} ${peer}: ${sentence}`;

/** An invalid certificate never gets here, because it causes a rejection that names the certificate. */
function suggestFix(reason: string, name: string): string {
  if (reason.includes(unresolvedNameMessage)) return 'Check DNS and /etc/hosts on this machine';
  if (reason.includes('handshake timed out'))
    return `The address accepts connections but does not respond: check that ${name} is not paused, and that the network passes large packets (MTU)`;
  return `Check that ${name} is running and reachable`;
}

function closeBothChannels({ control, bulk }: Record<Channel, OutboundConnection>, reason: string): void {
  control.close(reason);
  bulk.close(reason);
}
