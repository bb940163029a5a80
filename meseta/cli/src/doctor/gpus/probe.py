"""The task of `meseta doctor --gpus`: reports the GPUs that it can reach, and then keeps them busy until it is stopped.

The first argument is `host`, or `pair` for a gang that tests the way between its two hosts.
The second argument is the pattern of the host's device files, for a task without GPUs.
"""

import ctypes
import errno
import glob
import importlib.util
import json
import os
import pwd
import re
import resource
import shutil
import signal
import socket
import subprocess
import sys
import time

BUFFER_BYTES = ctypes.c_size_t(256 << 20)
FILLING = 42
EXCHANGED_MEGABYTES = 64
# One host may still pull the image while the other one waits.
MEETING_SECONDS = 150
EXCHANGE_SECONDS = 30
COLLECTIVE_SECONDS = 100
COLLECTIVE = """
import sys

import torch
import torch.distributed as dist

# A build for GPUs that cannot use a real one must fail here, and not fall back to the CPUs.
if sys.argv[1] == "real" and (torch.version.cuda or torch.version.hip):
    torch.cuda.init()
has_gpu = torch.cuda.is_available()
dist.init_process_group("nccl" if has_gpu else "gloo")
values = torch.full((1 << 22,), dist.get_rank() + 1.0, device="cuda" if has_gpu else "cpu")
dist.all_reduce(values)
if not bool((values == 3).all()):
    raise SystemExit("the sum is wrong")
print("summed on", values.device.type, flush=True)
dist.destroy_process_group()
"""


class Runtime:
    """CUDA's driver API, or HIP, which has the same functions under other names."""

    def __init__(self, is_amd):
        self.prefix = "hip" if is_amd else "cu"
        self.buffers = []
        if is_amd:
            found = glob.glob("/opt/rocm*/lib/libamdhip64.so*") + glob.glob("/usr/lib*/*/libamdhip64.so*")
            self.library = ctypes.CDLL((found + ["libamdhip64.so"])[0])
        else:
            self.library = ctypes.CDLL("libcuda.so.1")

    def call(self, name, *arguments):
        name = self.prefix + name
        if self.prefix == "hip":
            renamed = {"hipDeviceGetCount": "hipGetDeviceCount", "hipMemAlloc_v2": "hipMalloc"}
            name = renamed.get(name, name.replace("_v2", ""))
        code = getattr(self.library, name)(*arguments)
        if code != 0:
            raise RuntimeError(f"{name} returns the error {code}")

    def select(self, number):
        if self.prefix == "hip":
            self.call("SetDevice", number)
        else:
            context = ctypes.c_void_p()
            self.call("DevicePrimaryCtxRetain", ctypes.byref(context), number)
            self.call("CtxSetCurrent", context)

    def version(self):
        version = ctypes.c_int()
        self.call("DriverGetVersion", ctypes.byref(version))
        return version.value

    def open_devices(self):
        """Allocates memory on each device. Returns the PCI addresses in the order of the devices' numbers."""
        count = ctypes.c_int()
        self.call("Init", 0)
        self.call("DeviceGetCount", ctypes.byref(count))
        addresses = []
        for number in range(count.value):
            address = ctypes.create_string_buffer(32)
            self.call("DeviceGetPCIBusId", address, len(address), number)
            addresses.append(address.value.decode())
            self.select(number)
            self.buffers.append(ctypes.c_uint64())
            self.call("MemAlloc_v2", ctypes.byref(self.buffers[-1]), BUFFER_BYTES)
        return addresses

    def work(self):
        for number, buffer in enumerate(self.buffers):
            self.select(number)
            for _ in range(100):
                self.call("MemsetD8_v2", buffer, FILLING, BUFFER_BYTES)
            byte = ctypes.c_ubyte()
            self.call("MemcpyDtoH_v2", ctypes.byref(byte), buffer, ctypes.c_size_t(1))
            if byte.value != FILLING:
                raise RuntimeError(f"device {number} returns other data than was written")


def listed(variable):
    return [item for item in os.environ.get(variable, "").split(",") if item]


def is_permitted(path):
    try:
        os.close(os.open(path, os.O_RDWR))
    except OSError as error:
        # The kernel checks permissions and cgroups before it looks for the hardware.
        return error.errno in (errno.ENXIO, errno.ENODEV)
    return True


def search_file(path, pattern):
    """Returns the first group of a pattern in a file, or None."""
    try:
        with open(path, errors="replace") as file:
            found = re.search(pattern, file.read())
    except OSError:
        return None
    return found and found.group(1)


def is_in_linker_cache():
    try:
        with open("/etc/ld.so.cache", "rb") as file:
            return b"libcuda.so.1" in file.read()
    except OSError:
        return False


def has_user_name():
    try:
        pwd.getpwuid(os.getuid())
    except KeyError:
        return False
    return True


def surroundings(is_amd, is_wsl):
    # To open a file named issm would announce a subnet manager to the whole fabric.
    rdma_files = glob.glob("/dev/infiniband/uverbs*") + glob.glob("/dev/infiniband/rdma_cm")
    locked, _ = resource.getrlimit(resource.RLIMIT_MEMLOCK)
    nvidia = search_file("/proc/driver/nvidia/version", r"  (\d+\.[\d.]+)")
    return {
        "system": search_file("/etc/os-release", r'PRETTY_NAME="?([^"(\n]*[^"(\n ])') or "unknown",
        "kernel": os.uname().release,
        "driver_version": nvidia or search_file("/sys/module/amdgpu/version", r"(\S+)"),
        "is_in_linker_cache": is_in_linker_cache(),
        "has_smi": shutil.which("nvidia-smi") is not None,
        "has_rdma_hardware": bool(glob.glob("/sys/class/infiniband_verbs/uverbs*")),
        "is_wsl": is_wsl,
        "is_amd": is_amd,
        "infiniband_files": sorted(filter(is_permitted, rdma_files)),
        "locked_memory_bytes": None if locked == resource.RLIM_INFINITY else locked,
        "has_user_name": has_user_name(),
    }


def meet_peer():
    """Returns a connection to the other task, at the address that PyTorch would use."""
    host = os.environ["MASTER_ADDR"]
    port = int(os.environ["MASTER_PORT"])
    if os.environ["RANK"] == "0":
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as listener:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind(("", port))
            listener.listen()
            listener.settimeout(MEETING_SECONDS)
            return listener.accept()[0]
    deadline = time.monotonic() + MEETING_SECONDS
    while True:
        try:
            return socket.create_connection((host, port), EXCHANGE_SECONDS)
        except ConnectionRefusedError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


def receive(stream, count):
    data = stream.read(count)
    if len(data) < count:
        raise ConnectionError("the other task has closed the connection")
    return data


def run_collective(is_fake):
    """Uses a further process, because NCCL waits for ever if it cannot connect."""
    try:
        process = subprocess.run(
            [sys.executable, "-c", COLLECTIVE, "fake" if is_fake else "real"],
            env=dict(os.environ, NCCL_DEBUG="INFO"),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=COLLECTIVE_SECONDS,
        )
    except subprocess.TimeoutExpired as error:
        print((error.output or b"").decode(errors="replace"), flush=True)
        return {"failed": f"no result after {COLLECTIVE_SECONDS} seconds"}
    log = process.stdout.decode(errors="replace")
    print(log, flush=True)
    if process.returncode != 0:
        errors = re.findall(r".*(?:Error|wrong).*", log) or [f"exit status {process.returncode}"]
        return {"failed": errors[-1][:300]}
    if "summed on cpu" in log:
        return "on_cpus"
    network = re.search(r"Using network (\S+)", log)
    return {"on_gpus": network.group(1) if network else "an unknown network"}


def exchange(is_fake):
    """Sends data from the second task to the first, and then lets PyTorch add numbers if both tasks have it."""
    has_torch = importlib.util.find_spec("torch") is not None
    try:
        with meet_peer() as connection, connection.makefile("rb") as stream:
            connection.settimeout(EXCHANGE_SECONDS)
            start = time.monotonic()
            for _ in range(EXCHANGED_MEGABYTES):
                if os.environ["RANK"] == "0":
                    receive(stream, 1 << 20)
                else:
                    connection.sendall(bytes(1 << 20))
            connection.sendall(bytes([has_torch]))
            has_torch &= receive(stream, 1) == bytes([True])
            speed = int(EXCHANGED_MEGABYTES / (time.monotonic() - start))
    except OSError as error:
        return {"unreachable": "{MASTER_ADDR} at port {MASTER_PORT}: ".format_map(os.environ) + str(error)}
    collective = run_collective(is_fake) if has_torch else "missing"
    return {"connected": {"megabytes_per_second": speed, "collective": collective}}


def main():
    is_pair = sys.argv[1] == "pair"
    own = listed("MESETA_GPU_FILES")
    is_amd = "ROCR_VISIBLE_DEVICES" in os.environ
    pattern = own[0].rstrip("0123456789") + "[0-9]*" if own else sys.argv[2]
    signs = ["/sys/module/amdgpu"] if is_amd else ["/proc/driver/nvidia"]
    directory = os.path.dirname(pattern)
    control = os.path.normpath(directory + ("/../kfd" if is_amd else "/nvidiactl"))
    is_fake = directory not in ("/dev", "/dev/dri") or not any(map(os.path.exists, signs))
    is_wsl = os.path.exists("/dev/dxg")
    own_files = own + [control] if own else []
    files = glob.glob(pattern) + glob.glob(control)
    if is_wsl:
        is_fake = False
        own_files = files = ["/dev/dxg"] if listed("MESETA_GPU_UUIDS") else []
    report = {
        "is_fake": is_fake,
        "uuids": listed("MESETA_GPU_UUIDS"),
        "numbers": listed("CUDA_VISIBLE_DEVICES"),
        "pattern": pattern,
        "own_files": own_files,
        "files": {path: is_permitted(path) for path in files},
        "runtime": "missing",
        "surroundings": surroundings(is_amd, is_wsl),
        "exchange": exchange(is_fake) if is_pair else None,
    }
    runtime = None
    if own_files and not is_pair:
        try:
            runtime = Runtime(is_amd)
            report["surroundings"]["runtime_version"] = runtime.version()
            report["runtime"] = {"addresses": runtime.open_devices()}
            runtime.work()
        except OSError:
            report["runtime"] = "missing"
        except (RuntimeError, AttributeError) as error:
            report["runtime"] = {"failed": str(error)}
            runtime = None
    os.chdir(os.environ["MESOS_SANDBOX"])
    with open("report.new", "w") as file:
        json.dump(report, file)
    os.rename("report.new", "report.json")
    while runtime and runtime.buffers:
        runtime.work()
    signal.pause()


main()
