/**
 * The default transport: two connections to every peer, control and bulk, over byte streams.
 *
 * Each node dials every peer. It sends only on the connections that it dialed; on those that it accepted, it only reads
 * and answers pings. So two nodes have four pipes between them, and it does not matter if both dial at once. When the
 * network fails in one direction, only the messages in that direction stop.
 */
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import { formatCertificateNames } from '../../platform/certificates.ts';
import { unresolvedNameMessage, allInterfaces } from '../../platform/hosts.ts';
import {
  type Address,
  addressIn,
  type Pipe,
  type PipeListener,
  type PipeNetwork,
  type TlsIdentity,
} from '../../platform/pipe.ts';
import type { Random } from '../../platform/random.ts';
import type { NodeId } from '../../raft/types.ts';
import { decodeMessage, encodeMessage, payloadBytesOf } from './codec.ts';
import { Connection, silenceMsOf } from './connection.ts';
import { FrameError } from './fields.ts';
import { impostureOf, misdirected, refusalOf, type Signal, strangerOf } from './handshake.ts';
import { Outgoing } from './outgoing.ts';
import { levelOfMessage } from './message-level.ts';
import type { Channel, Hello, PeerMessage, Refusal, Transport, TransportHandlers } from './transport.ts';

export interface TcpTransportOptions {
  readonly self: NodeId;
  /** Port 0 takes any free port; `address` says which. */
  readonly listen: Address;
  /** The member at `--join`. It is asked for the other members while `reach` has named none. */
  readonly join?: Address;
  readonly network: PipeNetwork;
  readonly clock: Clock;
  readonly random: Random;
  readonly log?: (line: string) => void;
  /** Lines about connections that prove no node. Anybody can cause any number of them. Absent: `log` gets them, too. */
  readonly logStranger?: (line: string) => void;
}

/** The wait before connections are renewed, so that bytes written just before still leave. */
const renewDelayMs = 10;
/** Whom a line in the log is about if nothing proves that it is a node. */
const strangers = 'strangers';

type Running = { readonly hello: () => Hello; readonly handlers: TransportHandlers };

export class TcpTransport implements Transport {
  readonly #options: TcpTransportOptions;
  #peers: ReadonlyMap<NodeId, readonly string[]> = new Map();
  readonly #outgoing = new Map<NodeId, Record<Channel, Outgoing>>();
  #joining: Outgoing | null = null;
  /** Admitted connections by `channel node`, and connections whose peer has not said yet which node it is. */
  readonly #incoming = new Map<string, Connection>();
  readonly #strangers = new Set<Connection>();
  /** Admitted control connections of nodes that `reach` did not name. */
  readonly #visitors = new Map<string, Hello>();
  #running: Running | null = null;
  #listener: PipeListener | null = null;
  #cancelRenew: (() => void) | null = null;
  /** The last line that was logged about each peer that this node dials, each that dials it, and unknown peers. */
  readonly #said = new Map<string, string>();

  constructor(options: TcpTransportOptions) {
    this.#options = options;
  }

  /** Where this node listens, with the real port; null before `start`. */
  get address(): Address | null {
    return this.#listener?.address ?? null;
  }

  async start(hello: () => Hello, handlers: TransportHandlers): Promise<void> {
    if (this.#running !== null) throw new Error('the transport has been started');
    this.#running = { hello, handlers };
    const { listen, network } = this.#options;
    const accept = (pipe: Pipe): void => this.#accept(pipe);
    this.#listener = await network.listen(listen, accept).catch((error: unknown) => {
      if ((error as NodeJS.ErrnoException).code !== 'EADDRNOTAVAIL') throw error;
      // No interface has this address. It may belong to a router or a cloud that leads here: listen everywhere.
      return network.listen({ ...listen, host: allInterfaces }, accept);
    });
    this.#dialAll();
  }

  reach(peers: ReadonlyMap<NodeId, readonly string[]>): void {
    this.#peers = new Map([...peers].filter(([peer]) => peer !== this.#options.self));
    if (this.#listener !== null && this.#running !== null) this.#dialAll();
  }

  #dialAll(): void {
    for (const [peer, pair] of this.#outgoing) {
      if (this.#peers.has(peer)) continue;
      this.#outgoing.delete(peer);
      closePair(pair, `${peer} is no longer a member`);
    }
    for (const peer of this.#peers.keys()) {
      if (this.#outgoing.has(peer)) continue;
      const pair = { control: this.#dialer(peer, 'control'), bulk: this.#dialer(peer, 'bulk') };
      this.#outgoing.set(peer, pair);
      pair.control.dial();
      pair.bulk.dial();
    }
    const { join } = this.#options;
    if (join === undefined) return;
    if (this.#peers.size > 0) {
      this.#joining?.close('the members are known');
      this.#joining = null;
    } else if (this.#joining === null) {
      this.#joining = this.#dialer(null, 'control');
      this.#joining.dial();
    }
  }

  send(to: NodeId, channel: Channel, message: PeerMessage): boolean {
    const outgoing = this.#outgoing.get(to)?.[channel];
    // Do not encode a message only to drop it: a broken connection would cost more than a working one.
    if (outgoing === undefined || !outgoing.hasRoom(payloadBytesOf(message))) return false;
    // The peer cannot read this message and would close the connection, which also carries messages that it can read.
    if (levelOfMessage(message) > (outgoing.welcome?.formats.newest ?? 0)) return false;
    return outgoing.send(encodeMessage(message));
  }

  helloChanged(): void {
    if (this.#running === null || this.#cancelRenew !== null) return;
    this.#cancelRenew = this.#options.clock.after(renewDelayMs, () => {
      this.#cancelRenew = null;
      const reason = 'this node connects again, to announce a change';
      for (const connection of [...this.#incoming.values()]) connection.close(reason);
      for (const { control, bulk } of this.#outgoing.values()) {
        control.renew(reason);
        bulk.renew(reason);
      }
      this.#joining?.renew(reason);
    });
  }

  async close(): Promise<void> {
    this.#running = null;
    this.#cancelRenew?.();
    for (const pair of this.#outgoing.values()) closePair(pair, 'this node is stopping');
    this.#joining?.close('this node is stopping');
    for (const connection of [...this.#incoming.values(), ...this.#strangers])
      connection.close('this node is stopping');
    await this.#listener?.close();
  }

  #dialer(peer: NodeId | null, channel: Channel): Outgoing {
    const { network, clock, random, join } = this.#options;
    const name = peer ?? 'the node at --join';
    return new Outgoing({
      peer,
      channel,
      addresses: () => {
        if (peer === null) return join === undefined ? [] : [join];
        return (this.#peers.get(peer) ?? []).flatMap((text) => addressIn(text) ?? []);
      },
      network,
      clock,
      random,
      hello: () => this.#hello(),
      refusal: (hello) => this.#refusal(hello, peer),
      onUp: (hello, proof) => {
        if (channel === 'bulk') return;
        const without = proof?.kind === 'plain' ? ` without TLS (${proof.reason})` : '';
        this.#log(name, `connected to ${hello.node}${without}`);
        this.#running?.handlers.onUp(hello);
      },
      onDown: (reason) => {
        if (channel === 'bulk') return;
        this.#log(name, `lost the connection to ${name}: ${reason}`);
        if (peer !== null) this.#running?.handlers.onDown(peer);
      },
      onFailed: (reason) => {
        if (channel === 'bulk') return;
        this.#log(name, `this node cannot reach ${name} (${reason}). It keeps trying; ${adviceFor(reason, name)}`);
      },
      onRefused: ({ code, sentence: message }, byPeer) => {
        this.#log(name, byPeer ? `${name} refused this node: ${message}` : `this node refused ${name}: ${message}`);
        if (byPeer && peer !== null) this.#running?.handlers.onRefused(peer, { code, sentence: message });
      },
    });
  }

  #hello(): Hello {
    if (this.#running === null) throw new Error('the transport is not running');
    return this.#running.hello();
  }

  #refusal(theirs: Hello, expected: NodeId | null): Refusal | null {
    if (this.#running === null) return { code: 'busy', sentence: `${this.#options.self} is stopping` };
    return refusalOf(this.#hello(), theirs, expected) ?? this.#running.handlers.admit(theirs);
  }

  #accept(pipe: Pipe): void {
    if (this.#running === null) {
      pipe.close();
      return;
    }
    // A node says at once who it is. So whoever has said nothing for longest gives way, and no crowd keeps a node out.
    const [oldest] = this.#strangers;
    if (this.#strangers.size >= limits.strangersMax) oldest?.close('too many others connect');
    let peer: { readonly hello: Hello; readonly name: string } | null = null;
    const connection = new Connection(pipe, this.#options.clock, {
      signal: (signal) => {
        if (peer === null && signal.signal === 'refuse' && pipe.identity?.kind === 'certificate') {
          this.#log(
            strangers,
            `the node ${formatCertificateNames(pipe.identity.names)} refused this node: ${signal.sentence}`,
          );
          connection.close(signal.sentence);
        } else if (peer === null) peer = this.#greet(connection, signal, pipe.identity);
        else if (signal.signal === 'refuse') this.#refusedBy(peer.hello.node, connection, signal);
        else throw new FrameError(`a ${signal.signal} out of place`);
      },
      message: (frame) => {
        if (peer === null) throw new FrameError('a message before its hello');
        const message = decodeMessage(frame);
        if (message.kind === 'raft' && message.message.from !== peer.hello.replica) {
          throw new FrameError(`a message of ${message.message.from} on a connection of ${peer.hello.replica}`);
        }
        this.#running?.handlers.onMessage(peer.hello, message);
      },
      closed: (reason, cutOff) => {
        this.#strangers.delete(connection);
        if (peer !== null && this.#incoming.get(peer.name) === connection) {
          this.#incoming.delete(peer.name);
          this.#visitorGone(peer.hello.node, peer.name);
        }
        if (cutOff)
          this.#log(
            peer?.name ?? strangers,
            `this node closed the ${peer?.name ?? 'connection of an unknown program'}, because ${reason}`,
          );
      },
    });
    this.#strangers.add(connection);
    const refusal = strangerOf(pipe.identity);
    if (refusal === null) return;
    this.#log(strangers, `this node refused a connection: ${refusal.sentence}`);
    connection.refuse(refusal);
  }

  /** Answers the hello of a new connection. Returns the peer if it is admitted. */
  #greet(
    connection: Connection,
    signal: Signal,
    proof: TlsIdentity | undefined,
  ): { readonly hello: Hello; readonly name: string } | null {
    if (signal.signal !== 'hello') throw new FrameError(`a ${signal.signal} before its hello`);
    const { hello, channel, to } = signal;
    const { self } = this.#options;
    const isAstray = to !== null && to !== self && hello.node !== self;
    const imposture = impostureOf(proof, hello.node);
    const ownRefusal = imposture ?? this.#rivalry(hello) ?? this.#refusal(hello, null);
    // The peer looked for another node, which may well admit it: so tell it only that the address is wrong.
    const refusal = isAstray && imposture === null ? misdirected(self, to, hello.node) : ownRefusal;
    if (refusal !== null) {
      const about = this.#peers.has(hello.node) ? `from ${hello.node}` : strangers;
      this.#log(about, `this node refused ${hello.node}: ${refusal.sentence}`);
      connection.refuse(refusal);
      return null;
    }
    const name = `${channel} connection of ${hello.node}`;
    this.#strangers.delete(connection);
    const former = this.#incoming.get(name);
    this.#incoming.set(name, connection);
    former?.close('a newer connection replaced it');
    connection.sendSignal({ signal: 'welcome', hello: this.#hello() });
    connection.admit({ silenceMs: silenceMsOf[channel], pings: false });
    this.#meet(hello, channel);
    // This node does not dial a node that `reach` does not name: this connection is the only sign that the node is up.
    if (channel === 'control' && !this.#peers.has(hello.node)) {
      this.#visitors.set(name, hello);
      this.#running?.handlers.onUp(hello);
    }
    return { hello, name };
  }

  /**
   * Refuses a node while another process with its id still answers at another address: an id that was given twice must
   * not push a member out. A node that moved is admitted as soon as its old connection is silent.
   */
  #rivalry(hello: Hello): Refusal | null {
    const { node, boot, peer } = hello;
    const present = this.#outgoing.get(node)?.control.welcome;
    if (present == null || present.boot === boot || present.peer === peer) return null;
    // A node of another cluster gets that refusal instead.
    if (refusalOf(this.#hello(), hello, null) !== null) return null;
    const message =
      `${node} is still connected from ${present.peer}, and the process at ${peer} has the same id. ` +
      'Give each node its own id. If the node moved, wait until its old connection ends';
    return { code: 'busy', sentence: message };
  }

  #visitorGone(node: NodeId, name: string): void {
    if (this.#visitors.delete(name) && !this.#peers.has(node)) this.#running?.handlers.onDown(node);
  }

  /**
   * A peer has just dialed this node, so it is up. If this node has no connection of its own to the peer, it dials the
   * peer now. If it has one to an earlier run of the peer, it closes that connection and dials again.
   */
  #meet(hello: Hello, channel: Channel): void {
    const outgoing = this.#outgoing.get(hello.node)?.[channel];
    if (outgoing === undefined) return;
    if (outgoing.welcome === null) outgoing.met();
    else if (outgoing.welcome.boot !== hello.boot) outgoing.renew(`${hello.node} was restarted`);
  }

  #refusedBy(node: NodeId, connection: Connection, { code, sentence: message }: Refusal): void {
    this.#log(`from ${node}`, `${node} refused this node: ${message}`);
    connection.close(message);
    this.#running?.handlers.onRefused(node, { code, sentence: message });
  }

  /** Logs the same line about a peer only once: a refused peer comes back every two seconds. */
  #log(about: string, line: string): void {
    if (this.#running === null || this.#said.get(about) === line) return;
    this.#said.set(about, line);
    const { log, logStranger = log } = this.#options;
    (about === strangers ? logStranger : log)?.(line);
  }
}

function adviceFor(reason: string, name: string): string {
  if (reason.includes(unresolvedNameMessage)) return 'check DNS and /etc/hosts of this machine';
  if (/\b(certificate|TLS)\b/.test(reason)) return 'check the files of --peer-tls on both nodes';
  return `check that ${name} runs, and the network`;
}

function closePair({ control, bulk }: Record<Channel, Outgoing>, reason: string): void {
  control.close(reason);
  bulk.close(reason);
}
