"""Gives the acceptance scripts a principal and a secret, for which they have no setting.

Python loads this file from PYTHONPATH. Schedulers use pymesos' own arguments. Its operator client
has none, so that one and the scripts' own requests get the header here.
"""
import base64
import http.client
import os

import pymesos

PRINCIPAL, SECRET = os.environ["PRINCIPAL"], os.environ["SECRET"]
BASIC = "Basic " + base64.b64encode(f"{PRINCIPAL}:{SECRET}".encode()).decode()

start = pymesos.MesosSchedulerDriver.__init__
subscribe = pymesos.MesosOperatorMasterDriver.gen_request
putheader = http.client.HTTPConnection.putheader
endheaders = http.client.HTTPConnection.endheaders


def start_with_name(self, *args, principal=None, secret=None, **others):
    start(self, *args, principal=principal or PRINCIPAL, secret=SECRET, **others)


def subscribe_with_name(self):
    return subscribe(self).replace(b"\r\n", f"\r\nAuthorization: {BASIC}\r\n".encode(), 1)


def note_header(self, name, *values):
    self.has_name = getattr(self, "has_name", False) or name == "Authorization"
    putheader(self, name, *values)


def end_with_name(self, *args, **others):
    if not getattr(self, "has_name", False):
        putheader(self, "Authorization", BASIC)
    self.has_name = False
    endheaders(self, *args, **others)


pymesos.MesosSchedulerDriver.__init__ = start_with_name
pymesos.MesosOperatorMasterDriver.gen_request = subscribe_with_name
http.client.HTTPConnection.putheader = note_header
http.client.HTTPConnection.endheaders = end_with_name
