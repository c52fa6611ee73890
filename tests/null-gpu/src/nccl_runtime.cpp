// Lets NVIDIA's libnccl run on null GPUs. It has its own copy of the CUDA runtime, which a preloaded library can't
// replace. But conda-forge leaves its symbols in the file, so each of its functions gets a jump to one of ours.
// NCCL sees the null GPUs, and takes their memory. Its streams, copies and kernels do nothing.
#include "nullgpu.h"

#include <cstring>
#include <dlfcn.h>
#include <fcntl.h>
#include <link.h>
#include <sys/mman.h>
#include <unistd.h>

namespace nullgpu {

namespace for_nccl {

static int do_nothing() { return cudaSuccess; }

static int create_handle(void **handle) {
    static char object;
    *handle = &object;
    return cudaSuccess;
}

static int get_stream_id(cudaStream_t stream, unsigned long long *id) {
    *id = reinterpret_cast<uintptr_t>(stream);
    return cudaSuccess;
}

static int get_capture_status(cudaStream_t, cudaStreamCaptureStatus *status) {
    *status = cudaStreamCaptureStatusNone;
    return cudaSuccess;
}

static int launch_host_function(cudaStream_t, cudaHostFn_t function, void *data) {
    function(data);
    return cudaSuccess;
}

static int get_bus_id(char *id, int capacity, int ordinal) {
    return guarded([&] { snprintf(id, capacity, "%s", visible_gpu(ordinal).bus_id().c_str()); });
}

// Unlike cudaMalloc, this leaves the last error of PyTorch's runtime alone.
static int allocate_on_gpu(void **pointer, size_t bytes) {
    return guarded([&] { *pointer = allocate(bytes); });
}

static int free_on_gpu(void *pointer) {
    return guarded([&] { release(pointer); });
}

static int allocate_on_host(void **pointer, size_t bytes) {
    return posix_memalign(pointer, getpagesize(), bytes) == 0 ? cudaSuccess : cudaErrorMemoryAllocation;
}

static int free_on_host(void *pointer) {
    free(pointer);
    return cudaSuccess;
}

static int get_device_pointer(void **on_gpu, void *on_host) {
    *on_gpu = on_host;
    return cudaSuccess;
}

// Only kernels would use a peer's memory, so it needs no pages.
static int open_memory_of_peer(void **pointer) {
    create_handle(pointer);
    return guarded([] { fail_if_injected("open_peer"); });
}

static int get_entry_point(const char *name, void **function, unsigned long long, int *status);

template <typename Function>
static void *entry(Function *function) {
    return reinterpret_cast<void *>(function);
}

static std::map<std::string, void *> list_functions() {
    std::map<std::string, void *> functions = {
        {"cuDeviceGet", entry(cuDeviceGet)},
        {"cuDeviceGetAttribute", entry(cuDeviceGetAttribute)},
        {"cuDeviceGetUuid", entry(cuDeviceGetUuid_v2)},
        {"cuCtxGetCurrent", entry(cuCtxGetCurrent)},
        {"cuGetErrorString", entry(cuGetErrorString)},
        {"cudaDeviceCanAccessPeer", entry(cudaDeviceCanAccessPeer)},
        {"cudaDeviceGetAttribute", entry(cudaDeviceGetAttribute)},
        {"cudaDriverGetVersion", entry(cudaDriverGetVersion)},
        {"cudaGetDevice", entry(cudaGetDevice)},
        {"cudaGetDeviceCount", entry(cudaGetDeviceCount)},
        {"cudaGetDeviceProperties_v2", entry(cudaGetDeviceProperties)},
        {"cudaGetErrorString", entry(cudaGetErrorString)},
        {"cudaRuntimeGetVersion", entry(cudaRuntimeGetVersion)},
        {"cudaSetDevice", entry(cudaSetDevice)},

        {"cuCtxGetDevice", entry(cudaGetDevice)},
        {"cudaDeviceGetPCIBusId", entry(get_bus_id)},
        {"cudaEventCreate", entry(create_handle)},
        {"cudaEventCreateWithFlags", entry(create_handle)},
        {"cudaFree", entry(free_on_gpu)},
        {"cudaFreeAsync", entry(free_on_gpu)},
        {"cudaFreeHost", entry(free_on_host)},
        {"cudaGetDriverEntryPoint", entry(get_entry_point)},
        {"cudaGetFuncBySymbol", entry(create_handle)},
        {"cudaHostAlloc", entry(allocate_on_host)},
        {"cudaHostGetDevicePointer", entry(get_device_pointer)},
        {"cudaIpcOpenMemHandle", entry(open_memory_of_peer)},
        {"cudaLaunchHostFunc", entry(launch_host_function)},
        {"cudaMalloc", entry(allocate_on_gpu)},
        {"cudaMallocFromPoolAsync", entry(allocate_on_gpu)},
        {"cudaMemPoolCreate", entry(create_handle)},
        {"cudaStreamCreateWithFlags", entry(create_handle)},
        {"cudaStreamGetCaptureInfo_v2", entry(get_capture_status)},
        {"cudaStreamGetCaptureInfo_v3", entry(get_capture_status)},
        {"cudaStreamGetId", entry(get_stream_id)},
        {"cudaStreamIsCapturing", entry(get_capture_status)},
    };

    // clang-format off
    const char *idle[] = {
        "cuLaunchKernel", "cuLaunchKernelEx", "cudaDeviceEnablePeerAccess", "cudaDeviceSetLimit",
        "cudaDeviceSynchronize", "cudaEventDestroy", "cudaEventQuery", "cudaEventRecord", "cudaEventSynchronize",
        "cudaFuncGetAttributes", "cudaFuncSetAttribute", "cudaGetLastError", "cudaHostRegister", "cudaHostUnregister",
        "cudaIpcCloseMemHandle", "cudaIpcGetMemHandle", "cudaMemPoolDestroy", "cudaMemPoolSetAttribute", "cudaMemcpy",
        "cudaMemcpyAsync", "cudaMemset", "cudaMemsetAsync", "cudaStreamDestroy", "cudaStreamSynchronize",
        "cudaStreamWaitEvent", "cudaThreadExchangeStreamCaptureMode",
    };
    // clang-format on
    for (const char *name : idle) {
        functions[name] = entry(do_nothing);
    }

    return functions;
}

// Returns null if we lack the function.
static void *find_function(const char *name) {
    static const auto *functions = new auto(list_functions());
    auto found = functions->find(name);
    return found == functions->end() ? nullptr : found->second;
}

// NCCL gets the driver's functions in this way, and does without those that are missing.
static int get_entry_point(const char *name, void **function, unsigned long long, int *status) {
    *function = find_function(name);
    if (status) {
        *status = cudaDriverEntryPointSuccess;
    }

    return cudaSuccess;
}

} // namespace for_nccl

// Machine code of x86-64 that loads one register, and jumps.
struct __attribute__((packed)) Jump {
    static constexpr uint16_t LoadFirstArgument = 0xbf48; // movabs rdi
    static constexpr uint16_t LoadScratch = 0xbb49;       // movabs r11

    uint16_t load_name;
    const char *name;
    uint16_t load_target = LoadScratch;
    void *target;
    uint8_t jump[3] = {0x41, 0xff, 0xe3}; // jmp r11
};

static void redirect(uintptr_t function, const char *name) {
    Jump jump;
    jump.name = name;
    jump.target = for_nccl::find_function(name);
    jump.load_name = jump.target ? Jump::LoadScratch : Jump::LoadFirstArgument;
    if (!jump.target) {
        jump.target = for_nccl::entry(nullgpu_lacks);
    }

    uintptr_t page = function - function % getpagesize();
    mprotect(reinterpret_cast<void *>(page), function + sizeof jump - page, PROT_READ | PROT_WRITE | PROT_EXEC);
    memcpy(reinterpret_cast<void *>(function), &jump, sizeof jump);
}

// The mapping stays, because the jumps point to its names.
static const char *map_file(const char *path) {
    int file = open(path, O_RDONLY | O_CLOEXEC);
    void *bytes = mmap(nullptr, lseek(file, 0, SEEK_END), PROT_READ, MAP_PRIVATE, file, 0);
    close(file);
    return static_cast<const char *>(bytes);
}

// Returns the number of redirected functions.
static int redirect_runtime(const link_map &library) {
    const char *file = map_file(library.l_name);
    auto header = reinterpret_cast<const Elf64_Ehdr *>(file);
    auto sections = reinterpret_cast<const Elf64_Shdr *>(file + header->e_shoff);
    int count = 0;
    for (auto section = sections; section < sections + header->e_shnum; section++) {
        if (section->sh_type != SHT_SYMTAB) {
            continue;
        }

        auto symbols = reinterpret_cast<const Elf64_Sym *>(file + section->sh_offset);
        for (auto symbol = symbols; symbol < symbols + section->sh_size / sizeof *symbol; symbol++) {
            const char *name = file + sections[section->sh_link].sh_offset + symbol->st_name;
            bool has_room = ELF64_ST_TYPE(symbol->st_info) == STT_FUNC && symbol->st_size >= sizeof(Jump);
            if (has_room && strncmp(name, "cuda", strlen("cuda")) == 0) {
                redirect(library.l_addr + symbol->st_value, name);
                count++;
            }
        }
    }

    return count;
}

static void *adopt_nccl() {
    void *library = dlopen("libnccl.so.2", RTLD_LAZY | RTLD_NOLOAD);
    link_map *loaded = nullptr;
    if (!library || dlinfo(library, RTLD_DI_LINKMAP, &loaded) != 0 || redirect_runtime(*loaded) == 0) {
        fprintf(stderr, "null GPU: expected conda-forge's libnccl.so.2, found %s\n", loaded ? loaded->l_name : "none");
        abort();
    }

    return library;
}

void *find_in_nccl(const char *name) {
    static void *library = adopt_nccl();
    return dlsym(library, name);
}

} // namespace nullgpu
