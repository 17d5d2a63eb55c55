package raft;

import io.grpc.ManagedChannel;
import io.grpc.netty.NettyChannelBuilder;
import java.net.InetSocketAddress;
import java.util.Locale;

/** Addresses as text: "HOST:PORT". */
final class Address {
    static final int LONGEST_MESSAGE = 64 << 20;

    /** Completes a port alone. */
    static String parse(String text) {
        String address = (text.contains(":") ? text : "127.0.0.1:" + text).toLowerCase(Locale.ROOT);
        if (!address.matches(".+:[1-9][0-9]{0,4}") || port(address) > 65_535) {
            throw new IllegalArgumentException("not a PORT or HOST:PORT: '" + text + "'");
        }
        return address;
    }

    static int port(String address) {
        return Integer.parseInt(address.substring(address.lastIndexOf(':') + 1));
    }

    static InetSocketAddress socket(String address) {
        return new InetSocketAddress(address.substring(0, address.lastIndexOf(':')), port(address));
    }

    static ManagedChannel open(String address) {
        return NettyChannelBuilder.forTarget("dns:///" + address)
                .proxyDetector(target -> null) // Otherwise a proxy for the web gets the calls.
                .usePlaintext().directExecutor().maxInboundMessageSize(LONGEST_MESSAGE).build();
    }
}
