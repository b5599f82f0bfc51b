/**
 * Hosts in network namespaces, connected by a bridge in the namespace of a client machine. Nothing has a route to any
 * other network. Requires root and iproute2.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { onTestFinished } from 'vitest';

const env = { ...process.env, PATH: `${process.env['PATH']}:/usr/sbin:/sbin` };
const run = (command: string): void => void execFileSync('env', command.split(' '), { env });

export const canCreateNamespaces = (): boolean =>
  process.getuid?.() === 0 && spawnSync('unshare', ['--net', '--mount', 'true']).status === 0;

export interface NamespaceHost {
  readonly namespace: string;
  readonly address: string;
  /** While a host is disconnected, its packets are dropped silently. */
  readonly setConnected: (isConnected: boolean) => void;
}

/** `rate` limits each host's link in both directions, in the syntax of `tc`. The namespaces end with the test. */
export function createNetwork(hostCount: number, rate: string) {
  const clientNamespace = `quorate-${randomBytes(4).toString('hex')}`;
  const addNamespace = (name: string): void => {
    run(`ip netns add ${name}`);
    onTestFinished(() => run(`ip netns delete ${name}`));
    run(`ip -n ${name} link set lo up`);
  };
  addNamespace(clientNamespace);
  run(`ip -n ${clientNamespace} link add name br0 address 02:00:00:00:00:fe up type bridge`);
  run(`ip -n ${clientNamespace} address add 192.0.2.254/24 dev br0`);
  const hosts = Array.from({ length: hostCount }, (_, index): NamespaceHost => {
    const namespace = `${clientNamespace}-${index}`;
    const address = `192.0.2.${index + 1}`;
    const port = `port${index}`;
    addNamespace(namespace);
    run(`ip -n ${clientNamespace} link add name ${port} up master br0 type veth peer name eth0 netns ${namespace}`);
    run(`ip -n ${namespace} address add ${address}/24 dev eth0`);
    run(`ip -n ${namespace} link set eth0 up`);
    for (const device of [`${clientNamespace} qdisc add dev ${port}`, `${namespace} qdisc add dev eth0`])
      run(`tc -n ${device} root tbf rate ${rate} burst 64kb latency 50ms`);
    const setConnected = (isConnected: boolean): void =>
      run(`ip -n ${clientNamespace} link set ${port} ${isConnected ? 'master br0' : 'nomaster'}`);
    return { namespace, address, setConnected };
  });
  return { clientNamespace, hosts };
}
