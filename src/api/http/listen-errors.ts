/** Actionable error messages for a node or gateway that cannot bind its address. */
import { toError } from '../../common/errors.ts';
import { type Address, formatAddress } from '../../platform/pipe.ts';

/** Returns a descriptive error for a failure to bind `address`, or null if `error` has another cause. */
export function toListenError(error: unknown, flag: string, address: Address): Error | null {
  const { code } = toError(error) as NodeJS.ErrnoException;
  const formattedAddress = formatAddress(address);
  switch (code) {
    case 'EADDRINUSE':
      return new Error(
        `${flag} ${formattedAddress} is already in use: stop the process that is using it, or choose another address`,
      );
    case 'EACCES':
      return new Error(`${flag} ${formattedAddress} cannot be bound (permission denied): choose a port above 1023`);
    case 'EADDRNOTAVAIL':
    case 'ENOTFOUND':
    case 'EAI_AGAIN':
      return new Error(
        `${flag} ${formattedAddress} is not a local address: use 0.0.0.0:${address.port} to listen on all interfaces`,
      );
    default:
      return null;
  }
}
