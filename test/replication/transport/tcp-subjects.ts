/** Test subjects that run `TcpTransport` over real sockets and over the simulated network. */
import { type Address, formatAddress, type PipeNetwork } from '../../../src/platform/pipe.ts';
import { realClock } from '../../../src/platform/real/clock.ts';
import { RealPipeNetwork } from '../../../src/platform/real/pipe.ts';
import { realRandom } from '../../../src/platform/real/random.ts';
import type { NodeId } from '../../../src/raft/types.ts';
import { TcpTransport } from '../../../src/replication/transport/tcp.ts';
import type { Hello, TransportHandlers } from '../../../src/replication/transport/transport.ts';
import { realDriver, type TestDriver } from '../../platform/harness.ts';
import { SimClock } from '../../sim/platform/clock.ts';
import { SimPipeNetwork } from '../../sim/platform/pipe.ts';
import { SimProcess } from '../../sim/platform/process.ts';
import { SimRandom } from '../../sim/platform/random.ts';
import { SimScheduler } from '../../sim/platform/scheduler.ts';
import type { TransportSubject } from './contract.ts';
import { n1, n2, n3 } from './samples.ts';

/** Listens on an ephemeral port, and registers the address so that the other nodes can dial it. */
class RegisteringTransport extends TcpTransport {
  readonly #register: (address: Address) => void;

  constructor(options: ConstructorParameters<typeof TcpTransport>[0], register: (address: Address) => void) {
    super(options);
    this.#register = register;
  }

  override async start(hello: () => Hello, handlers: TransportHandlers): Promise<void> {
    await super.start(hello, handlers);
    if (this.address !== null) this.#register(this.address);
  }
}

export interface RealSubject extends TransportSubject {
  readonly network: PipeNetwork;
  readonly addresses: ReadonlyMap<NodeId, Address>;
  readonly log: string[];
  createTransport(node: NodeId): TcpTransport;
}

/** @param networks The network of each node. By default, all nodes share one network without TLS. */
export function createRealSubject(networks: ReadonlyMap<NodeId, PipeNetwork> = new Map()): RealSubject {
  const network = new RealPipeNetwork();
  const placeholderAddress = { host: '127.0.0.1', port: 1 };
  const addresses = new Map<NodeId, Address>([n1, n2, n3].map((node) => [node, placeholderAddress]));
  const log: string[] = [];
  const transports: TcpTransport[] = [];
  return {
    drive: realDriver,
    clock: realClock,
    network,
    addresses,
    log,
    createTransport: (self) => {
      const transport = new RegisteringTransport(
        {
          self,
          listen: { host: '127.0.0.1', port: 0 },
          network: networks.get(self) ?? network,
          clock: realClock,
          random: realRandom,
          log: (line) => log.push(`${self}: ${line}`),
        },
        (address) => {
          addresses.set(self, address);
          for (const existingTransport of transports) existingTransport.setPeers(toRoutes(addresses));
        },
      );
      transports.push(transport);
      transport.setPeers(toRoutes(addresses));
      return transport;
    },
  };
}

const toRoutes = (addresses: ReadonlyMap<NodeId, Address>): ReadonlyMap<NodeId, readonly string[]> =>
  new Map([...addresses].map(([node, address]) => [node, [formatAddress(address)]]));

export interface SimSubject extends TransportSubject {
  readonly scheduler: SimScheduler;
  readonly pipes: SimPipeNetwork;
  /** The most recent process of each node. */
  readonly processes: Map<NodeId, SimProcess>;
  readonly log: string[];
  createTransport(node: NodeId, peers?: ReadonlyMap<NodeId, Address>, join?: Address): TcpTransport;
}

export function createSimSubject(seed: number | string = 1): SimSubject {
  const scheduler = new SimScheduler();
  const random = new SimRandom(seed);
  const pipes = new SimPipeNetwork(scheduler, random.fork('pipes'));
  const addresses = new Map<NodeId, Address>([n1, n2, n3].map((node) => [node, { host: node, port: 4319 }]));
  const processes = new Map<NodeId, SimProcess>();
  const log: string[] = [];
  let bootCount = 0;
  const drive: TestDriver = (body) => scheduler.complete(body());
  return {
    drive,
    clock: new SimClock(new SimProcess(scheduler)),
    scheduler,
    pipes,
    processes,
    log,
    createTransport: (self, peers = addresses, join) => {
      const process = new SimProcess(scheduler);
      processes.set(self, process);
      const transport = new TcpTransport({
        self,
        listen: { host: self, port: 4319 },
        ...(join === undefined ? {} : { join }),
        network: pipes.createInterface(self, process),
        clock: new SimClock(process),
        random: random.fork(`${self} ${bootCount++}`),
        log: (line) => log.push(`${self}: ${line}`),
      });
      transport.setPeers(toRoutes(peers));
      return transport;
    },
  };
}
