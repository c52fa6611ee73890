"""Quirks of real NVIDIA machines, from public reports. Each is C code that replaces a null GPU's function."""

import os
import pathlib
import subprocess
import tempfile

# A container with a MIG instance may not list the processes of the whole GPU: PyTorch's issues 112377 and 197312.
MIG = "int nvmlDeviceGetComputeRunningProcesses() { return 4; }"

# After an update of the driver, NVML no longer matches the kernel's module.
NO_NVML = "int nvmlInit_v2() { return 18; }"

# WSL 2 has little pinned memory, and then reports a lack of memory: microsoft/WSL, issue 8447. PyTorch's item() needs
# a few bytes of it. The null GPU reports the failures, so that it remembers them as CUDA does.
NO_PINNED_MEMORY = """
int cudaMalloc(void **, unsigned long);
static int run_out() { void *unused; return cudaMalloc(&unused, 1ul << 50); }
int cudaHostRegister() { return run_out(); }
int cudaHostAlloc(void **pointer, unsigned long bytes, unsigned flags) {
    int (*allocate)(void **, unsigned long, unsigned) = dlsym(RTLD_NEXT, "cudaHostAlloc");
    return bytes > 256 ? run_out() : allocate(pointer, bytes, flags);
}
"""

# Virtual GPUs answer "operation not supported" to features that their profile lacks.
REFUSED_PEER_COPIES = "int cuMemcpyPeerAsync() { return 801; }"
CRASHING_PEER_COPIES = "int cuMemcpyPeerAsync() { abort(); }"

# Old GPUs answer CUBLAS_STATUS_NOT_SUPPORTED to products in bfloat16: DeepSpeed's issue 6723.
NO_BF16 = """
int cublasGemmEx() { return 15; }
int cublasGemmStridedBatchedEx() { return 15; }
"""

# With NULLGPU_WORKSPACES, cuDNN then only has its engine that rounds differently, as a Fourier transform does.
ROUNDING_CONVOLUTIONS = """
char *getenv(const char *name) { return strcmp(name, "CUDNN_CONV_WSCAP_DBG") ? secure_getenv(name) : "0"; }
"""

# pip's PyTorch needs CUDA 13, and so driver 580.
OLD_DRIVER = "int cudaGetDeviceCount() { return 35; }"

# An exception of C++ that nothing catches ends the process, and only its output has the cause.
UNCAUGHT_ERROR = """
int cudaMalloc() {
    const char text[] = "terminate called after throwing\\n  what():  CUDA error: uncorrectable ECC error\\n";
    (void)!write(2, text, strlen(text));
    for (int frame = 0; frame < 40; frame++) (void)!write(2, "frame\\n", 6);
    abort();
}
"""

# In the compute mode EXCLUSIVE_PROCESS, only one process at a time may use a GPU. This works for one GPU.
EXCLUSIVE = """
int cudaMalloc(void **pointer, unsigned long bytes) {
    static int file = -1;
    if (file < 0) file = open(FOLDER "/lock", O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (lockf(file, F_TLOCK, 0)) return 46;
    return ((int (*)(void **, unsigned long))dlsym(RTLD_NEXT, "cudaMalloc"))(pointer, bytes);
}
"""


def install(*quirks):
    """Compiles quirks in the working folder, and returns the variables with which a process has them."""
    folder = pathlib.Path(tempfile.mkdtemp(dir=os.getcwd()))
    library = folder / "quirks.so"
    null_gpu = os.environ["LD_LIBRARY_PATH"].split(":")[0]
    headers = [f"#include <{name}.h>" for name in ("dlfcn", "fcntl", "stdlib", "string", "unistd")]
    command = ["gcc", "-D_GNU_SOURCE", f'-DFOLDER="{folder}"', "-shared", "-fPIC", "-xc", "-", "-o", library]
    command += ["-Wl,--no-as-needed", f"-L{null_gpu}", "-lnullgpu"]
    subprocess.run(command, input="\n".join([*headers, *quirks]), text=True, check=True)
    for name in ("libcuda.so.1", "libnvidia-ml.so.1"):
        (folder / name).symlink_to(library)
    return {
        "LD_PRELOAD": f"{library}:{os.environ['LD_PRELOAD']}",
        "LD_LIBRARY_PATH": f"{folder}:{os.environ['LD_LIBRARY_PATH']}",
    }
