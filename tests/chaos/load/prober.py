"""Probe a Service continuously from one machine, and print each result as a line of JSON.

    python3 - ADDRESS PORT NAME DNS_ADDRESS GATEWAY_ADDRESS HOST SECONDS <prober.py

This script is sent to the machines as it is, so it uses only the standard library. Each request
uses a new connection. The first line has this machine's clock, which may differ from the others.
Each later line is [time, duration in seconds, type, success, answer or error]. The type is
"service", "name" (DNS) or "gateway". An empty GATEWAY_ADDRESS turns off the last. The script exits
after SECONDS, or when its output is closed.
"""

import fcntl
import itertools
import json
import random
import socket
import struct
import sys
import termios
import threading
import time

EVERY_S = 0.1
TIMEOUT_S = 1.0
"""The timeout of each socket operation."""
DNS_QUERY_EVERY = 10
"""One request in this many is a DNS query."""
GATEWAY_EVERY_S = 0.2
GATEWAY_TIMEOUT_S = 5.0
"""A gateway tries up to four pods, and waits a second for each to accept the connection."""
OUTPUT_LOCK = threading.Lock()


def print_record(record):
    """Print one line of JSON."""
    with OUTPUT_LOCK:
        sys.stdout.write(json.dumps(record) + "\n")
        sys.stdout.flush()


def ask_service(address, port, host, timeout_s):
    """Return the body of the Service's HTTP response. A timeout says how far the request got."""
    try:
        link = socket.create_connection((address, port), timeout_s)
    except TimeoutError:
        raise TimeoutError("timed out in the TCP handshake") from None
    with link:
        parts = []
        try:
            link.sendall(f"GET / HTTP/1.0\r\nHost: {host}\r\n\r\n".encode())
            while part := link.recv(4096):
                parts.append(part)
        except TimeoutError:
            raise TimeoutError(f"timed out {progress(link, parts)}") from None
    head, _, body = b"".join(parts).partition(b"\r\n\r\n")
    if b" 200 " not in head.split(b"\r\n")[0]:
        raise OSError("answered " + repr(head[:60]))
    return body.decode().strip()


def progress(link, parts):
    """Describe how far a request got, given its connection and the parts of the response so far.

    Kernels complete handshakes and acknowledge data without the server's process. A missing
    acknowledgement therefore means lost packets, and a missing response means a slow process.
    """
    if parts:
        return f"after {sum(map(len, parts))} bytes of the response"
    (unacknowledged_bytes,) = struct.unpack("i", fcntl.ioctl(link, termios.TIOCOUTQ, bytes(4)))
    when = "before" if unacknowledged_bytes else "after"
    return f"{when} the server's kernel acknowledged the request"


def resolve_name(name, server):
    """Resolve a name with the cluster's DNS server (RFC 1035, 4.1)."""
    query_id = random.randrange(1 << 16)
    labels = b"".join(bytes([len(part)]) + part.encode() for part in name.split("."))
    query = struct.pack(">6H", query_id, 0x0100, 1, 0, 0, 0) + labels + b"\0\0\1\0\1"
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as link:
        link.settimeout(TIMEOUT_S)
        link.connect((server, 53))
        link.send(query)
        answer = link.recv(512)
    if struct.unpack(">H", answer[:2])[0] != query_id or not struct.unpack(">H", answer[6:8])[0]:
        raise OSError("DNS name not found")
    return socket.inet_ntoa(answer[-4:])


def probe(requests, every_s, deadline):
    """Repeat a sequence of (type, function, arguments) until the deadline, printing results."""
    for kind, send, arguments in itertools.cycle(requests):
        timestamp, start = time.time(), time.monotonic()
        if start >= deadline:
            return
        try:
            ok, answer = True, send(*arguments)
        except OSError as error:
            ok, answer = False, str(error) or type(error).__name__
        elapsed_s = time.monotonic() - start
        print_record([timestamp, round(elapsed_s, 4), kind, ok, answer])
        time.sleep(max(0.0, every_s - elapsed_s))


def main(address, port, name, server, gateway, host, seconds):
    """Probe the Service at `address`, the DNS server at `server`, and the gateways."""
    print_record({"clock": time.time()})
    deadline = time.monotonic() + float(seconds)
    if gateway:  # In its own thread, so that a slow gateway does not delay the other requests.
        request = ("gateway", ask_service, (gateway, 80, host, GATEWAY_TIMEOUT_S))
        arguments = ([request], GATEWAY_EVERY_S, deadline)
        threading.Thread(target=probe, args=arguments, daemon=True).start()
    request = ("service", ask_service, (address, int(port), host, TIMEOUT_S))
    query = ("name", resolve_name, (name, server))
    probe([request] * (DNS_QUERY_EVERY - 1) + [query], EVERY_S, deadline)


if __name__ == "__main__":
    main(*sys.argv[1:])
