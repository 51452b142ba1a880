# The first part of each Python program that keepone runs for a device with ssl_insecure. The agents have no option for
# one particular certificate, so this part adds the check to their libraries. It runs after the handshake, and before
# the first byte of a request.
import sys

sys.path = [folder for folder in sys.path if folder]  # not the working directory

import hashlib
import os
import ssl


def on_certificate(callback):
    """Calls callback with the peer's certificate after each handshake of the module ssl."""
    for kind in ssl.SSLSocket, ssl.SSLObject:

        def do_handshake(self, *args, original=kind.do_handshake, **named):
            original(self, *args, **named)
            callback(self.getpeercert(binary_form=True) or b"")

        kind.do_handshake = do_handshake


def pin(exit_code, fingerprint, public_key):
    """Exits at any other certificate. An exception would be caught, and might be taken for "off"."""

    def check(certificate):
        if hashlib.sha256(certificate).hexdigest() != fingerprint:
            os._exit(int(exit_code))

    on_certificate(check)
    try:
        import pycurl
    except ImportError:
        return

    class Curl(pycurl.Curl):
        def perform(self):
            self.setopt(pycurl.PINNEDPUBLICKEY, "sha256//" + public_key)
            try:
                super().perform()
            except pycurl.error as error:
                if error.args[0] == pycurl.E_SSL_PINNEDPUBKEYNOTMATCH:
                    os._exit(int(exit_code))
                raise

    pycurl.Curl = Curl
