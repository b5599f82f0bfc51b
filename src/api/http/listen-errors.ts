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
        `${flag} ${formattedAddress} is in use by another program. Stop that program, or choose another address.`,
      );
    case 'EACCES':
      return new Error(`${flag} ${formattedAddress} is not allowed for this user. Choose a port above 1023.`);
    case 'EADDRNOTAVAIL':
    case 'ENOTFOUND':
    case 'EAI_AGAIN':
      return new Error(
        `${flag} ${formattedAddress} is not an address of this machine. Use 0.0.0.0:${address.port} to listen on all of its addresses.`,
      );
    default:
      return null;
  }
}
