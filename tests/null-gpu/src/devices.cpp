// The GPUs: which ones a process sees, their contexts and their properties.
#include "nullgpu.h"

#include <algorithm>
#include <cstring>
#include <optional>

namespace nullgpu {

struct Machine {
    Machine() {
        for (int number = 0; number < MaxGpus; number++) {
            gpus[number].number = number;
            gpus[number].legacy_stream.gpu = &gpus[number];
            gpus[number].streams.insert(&gpus[number].legacy_stream);
        }
    }

    std::array<Gpu, MaxGpus> gpus;
    std::vector<Gpu *> visible;
    std::optional<cudaError_t> start_result;
};

CUuuid Gpu::uuid() const {
    CUuuid id;
    memset(id.bytes, 0xa0 + number, sizeof id.bytes);
    return id;
}

std::string Gpu::uuid_text() const {
    std::string text = "GPU";
    for (int bytes : {4, 2, 2, 2, 6}) {
        text += '-';
        for (int i = 0; i < bytes; i++) {
            text += {'a', "0123456789abcdef"[number]};
        }
    }

    return text;
}

std::string Gpu::bus_id() const {
    char id[16];
    snprintf(id, sizeof id, "0000:%02x:00.0", static_cast<uint8_t>(FirstBus + number));
    return id;
}

Gpu &physical_gpu(int number) { return global<Machine>().gpus.at(number); }

static Gpu *find_by_index(const std::string &entry) {
    char *end = nullptr;
    long number = strtol(entry.c_str(), &end, 10);
    return end != entry.c_str() && number >= 0 && number < settings().count ? &physical_gpu(number) : nullptr;
}

// The entry may be the start of a UUID, if only one GPU has it.
static Gpu *find_by_uuid(const std::string &entry) {
    std::vector<Gpu *> found;
    for (int number = 0; number < settings().count; number++) {
        if (entry.size() > strlen("GPU-") && physical_gpu(number).uuid_text().rfind(entry, 0) == 0) {
            found.push_back(&physical_gpu(number));
        }
    }

    return found.size() == 1 ? found[0] : nullptr;
}

// Follows the driver: the list has either indexes or UUIDs, it ends before the first invalid entry, and a repeated
// GPU is an error.
static cudaError_t choose_visible(const char *variable, std::vector<Gpu *> &visible) {
    std::string list = variable ? std::string(variable) + "," : "";
    for (int number = 0; !variable && number < settings().count; number++) {
        list += std::to_string(number) + ",";
    }

    auto find = list.rfind("GPU-", 0) == 0 ? find_by_uuid : find_by_index;
    for (size_t start = 0; start < list.size(); start = list.find(',', start) + 1) {
        Gpu *gpu = find(list.substr(start, list.find(',', start) - start));
        if (!gpu) {
            break;
        }

        if (std::count(visible.begin(), visible.end(), gpu)) {
            visible.clear();
            return cudaErrorInvalidDevice;
        }

        visible.push_back(gpu);
    }

    return visible.empty() ? cudaErrorNoDevice : cudaSuccess;
}

void start_driver() {
    Machine &machine = global<Machine>();
    if (!machine.start_result) {
        machine.start_result = choose_visible(getenv("CUDA_VISIBLE_DEVICES"), machine.visible);
        std::string numbers;
        for (Gpu *gpu : machine.visible) {
            numbers += (numbers.empty() ? "" : ",") + std::to_string(gpu->number);
        }

        log("init", nullptr, numbers);
    }

    if (machine.start_result != cudaSuccess) {
        throw Error{*machine.start_result};
    }
}

bool has_driver_started() { return global<Machine>().start_result == cudaSuccess; }

int visible_count() { return global<Machine>().visible.size(); }

Gpu &visible_gpu(int ordinal) {
    if (ordinal < 0 || ordinal >= visible_count()) {
        throw Error{cudaErrorInvalidDevice};
    }

    return *global<Machine>().visible[ordinal];
}

int ordinal_of(const Gpu &gpu) {
    auto &visible = global<Machine>().visible;
    return std::find(visible.begin(), visible.end(), &gpu) - visible.begin();
}

void open_context(Gpu &gpu) {
    if (gpu.has_context) {
        return;
    }

    if (taken_bytes(gpu) >= settings().memory_bytes) {
        log("injected", &gpu, "the GPU is full");
        throw Error{cudaErrorMemoryAllocation};
    }

    gpu.has_context = true;
    log("context", &gpu, "");
}

Gpu &current_gpu() {
    Gpu &gpu = visible_gpu(thread_context.ordinal);
    open_context(gpu);
    thread_context.is_bound = true;
    throw_if_lost();
    return gpu;
}

// Returns the properties of an H100, except for those that are settings.
static cudaDeviceProp properties_of(const Gpu &gpu) {
    cudaDeviceProp properties{};
    strcpy(properties.name, GpuName);
    properties.uuid = gpu.uuid();
    properties.pciBusID = FirstBus + gpu.number;
    properties.totalGlobalMem = settings().memory_bytes;
    properties.major = settings().compute_capability / 10;
    properties.minor = settings().compute_capability % 10;
    properties.multiProcessorCount = 132;
    properties.warpSize = 32;
    properties.maxThreadsPerBlock = 1024;
    properties.maxThreadsPerMultiProcessor = 2048;
    properties.maxBlocksPerMultiProcessor = 32;
    properties.maxThreadsDim[0] = properties.maxThreadsDim[1] = 1024;
    properties.maxThreadsDim[2] = 64;
    properties.maxGridSize[0] = INT32_MAX;
    properties.maxGridSize[1] = properties.maxGridSize[2] = 65535;
    properties.sharedMemPerBlock = 48 << 10;
    properties.sharedMemPerBlockOptin = 227 << 10;
    properties.sharedMemPerMultiprocessor = 228 << 10;
    properties.regsPerBlock = properties.regsPerMultiprocessor = 65536;
    properties.l2CacheSize = 50 << 20;
    properties.unifiedAddressing = 1;
    return properties;
}

// libtorch divides by some attributes: with a warp size of 0, `sort` ends with SIGFPE.
int device_attribute(int attribute, const Gpu &gpu) {
    cudaDeviceProp properties = properties_of(gpu);
    switch (attribute) {
    case cudaDevAttrComputeCapabilityMajor:
        return properties.major;
    case cudaDevAttrComputeCapabilityMinor:
        return properties.minor;
    case cudaDevAttrMultiProcessorCount:
        return properties.multiProcessorCount;
    case cudaDevAttrWarpSize:
        return properties.warpSize;
    case cudaDevAttrMaxThreadsPerBlock:
        return properties.maxThreadsPerBlock;
    case cudaDevAttrMaxThreadsPerMultiProcessor:
        return properties.maxThreadsPerMultiProcessor;
    case cudaDevAttrMaxGridDimX:
        return properties.maxGridSize[0];
    case cudaDevAttrMaxSharedMemoryPerBlock:
        return properties.sharedMemPerBlock;
    case cudaDevAttrMaxSharedMemoryPerBlockOptin:
        return properties.sharedMemPerBlockOptin;
    default:
        return 0;
    }
}

} // namespace nullgpu

extern "C" {

cudaError_t cudaDriverGetVersion(int *version) {
    *version = CudaVersion;
    return cudaSuccess;
}

cudaError_t cudaRuntimeGetVersion(int *version) { return cudaDriverGetVersion(version); }

cudaError_t cudaGetDeviceCount(int *count) {
    *count = 0;
    return runtime([&] { *count = visible_count(); });
}

// libtorch calls this several times for each operator, so it doesn't take the mutex.
cudaError_t cudaGetDevice(int *ordinal) {
    *ordinal = thread_context.ordinal;
    return cudaSuccess;
}

// Opens a context, as in CUDA 12.
cudaError_t cudaSetDevice(int ordinal) {
    return runtime([&] {
        open_context(visible_gpu(ordinal));
        thread_context = {ordinal, true};
    });
}

cudaError_t cudaGetDeviceProperties(cudaDeviceProp *properties, int ordinal) {
    return runtime([&] { *properties = properties_of(visible_gpu(ordinal)); });
}

cudaError_t cudaDeviceGetAttribute(int *value, cudaDeviceAttr attribute, int ordinal) {
    return runtime([&] { *value = device_attribute(attribute, visible_gpu(ordinal)); });
}

cudaError_t cudaDeviceCanAccessPeer(int *can_access, int ordinal, int peer) {
    return runtime([&] { *can_access = &visible_gpu(ordinal) != &visible_gpu(peer) && settings().has_peer_access; });
}

cudaError_t cudaDeviceEnablePeerAccess(int peer, unsigned) {
    return runtime([&] { open_context(visible_gpu(peer)); });
}
}
