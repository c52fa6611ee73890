// NVML, libnvidia-ml.so.1. Like the real one, it ignores CUDA_VISIBLE_DEVICES. A handle is a Gpu, and 0 means success.
#include "nullgpu.h"

#include <cstdio>

struct NvmlMemory {
    unsigned long long total;
    unsigned long long free;
    unsigned long long used;
};

struct NvmlUtilization {
    unsigned gpu;
    unsigned memory;
};

// The start that all versions of this structure share.
struct NvmlPciInfo {
    char bus_id[16];
    unsigned domain;
    unsigned bus;
    unsigned device;
    unsigned device_id;
    unsigned subsystem_id;
};

struct NvmlField {
    unsigned id;
    unsigned scope;
    long long timestamp;
    long long latency;
    int type;
    int result;
    unsigned long long value;
};

constexpr unsigned NvmlLinkStateField = 165;
constexpr int NvmlChipsetLacksPeerAccess = 1;
constexpr int NvmlSwitch = 2;
constexpr int NvmlInvalidArgument = 2;
constexpr int NvmlNotSupported = 3;

extern "C" {

int nvmlInit() { return 0; }

int nvmlInit_v2() { return 0; }

int nvmlShutdown() { return 0; }

int nvmlDeviceGetCount_v2(unsigned *count) {
    return guarded([&] { *count = settings().count; });
}

int nvmlDeviceGetHandleByIndex_v2(unsigned number, Gpu **gpu) {
    if (number >= static_cast<unsigned>(settings().count)) {
        return NvmlInvalidArgument;
    }

    *gpu = &physical_gpu(number);
    return 0;
}

int nvmlDeviceGetHandleByPciBusId_v2(const char *id, Gpu **gpu) {
    unsigned bus = 0;
    return sscanf(id, "%*x:%x", &bus) == 1 ? nvmlDeviceGetHandleByIndex_v2(bus - FirstBus, gpu) : NvmlInvalidArgument;
}

int nvmlDeviceGetName(Gpu *, char *name, unsigned capacity) {
    snprintf(name, capacity, "%s", GpuName);
    return 0;
}

int nvmlDeviceGetUUID(Gpu *gpu, char *uuid, unsigned capacity) {
    snprintf(uuid, capacity, "%s", gpu->uuid_text().c_str());
    return 0;
}

int nvmlDeviceGetUtilizationRates(Gpu *, NvmlUtilization *rates) {
    *rates = {};
    return 0;
}

int nvmlDeviceGetMemoryInfo(Gpu *gpu, NvmlMemory *memory) {
    return guarded([&] {
        size_t total = settings().memory_bytes;
        size_t used = total - free_bytes(*gpu);
        *memory = {total, total - used, used};
    });
}

int nvmlDeviceGetComputeRunningProcesses(Gpu *, unsigned *count) {
    *count = 0;
    return 0;
}

// NCCL asks the following for the topology. With peer access, all NVLinks of each GPU lead to a switch.

const char *nvmlErrorString(int code) { return code == NvmlNotSupported ? "Not Supported" : "Invalid Argument"; }

int nvmlDeviceGetHandleByIndex(unsigned number, Gpu **gpu) { return nvmlDeviceGetHandleByIndex_v2(number, gpu); }

int nvmlDeviceGetHandleByPciBusId(const char *id, Gpu **gpu) { return nvmlDeviceGetHandleByPciBusId_v2(id, gpu); }

int nvmlDeviceGetIndex(Gpu *gpu, unsigned *number) {
    *number = gpu->number;
    return 0;
}

int nvmlDeviceGetCudaComputeCapability(Gpu *gpu, int *major, int *minor) {
    *major = device_attribute(cudaDevAttrComputeCapabilityMajor, *gpu);
    *minor = device_attribute(cudaDevAttrComputeCapabilityMinor, *gpu);
    return 0;
}

int nvmlDeviceGetPciInfo_v3(Gpu *gpu, NvmlPciInfo *info) {
    *info = {};
    info->bus = FirstBus + gpu->number;
    gpu->bus_id().copy(info->bus_id, sizeof info->bus_id);
    return 0;
}

int nvmlDeviceGetCurrPcieLinkGeneration(Gpu *, unsigned *generation) {
    *generation = 4;
    return 0;
}

int nvmlDeviceGetCurrPcieLinkWidth(Gpu *, unsigned *lanes) {
    *lanes = 16;
    return 0;
}

int nvmlDeviceGetP2PStatus(Gpu *, Gpu *, int, int *status) {
    *status = settings().has_peer_access ? 0 : NvmlChipsetLacksPeerAccess;
    return 0;
}

int nvmlDeviceGetNvLinkCapability(Gpu *, unsigned, int, unsigned *has_it) {
    *has_it = settings().has_peer_access;
    return 0;
}

int nvmlDeviceGetNvLinkState(Gpu *, unsigned, int *is_active) {
    *is_active = settings().has_peer_access;
    return 0;
}

int nvmlDeviceGetNvLinkRemoteDeviceType(Gpu *, unsigned, int *type) {
    *type = NvmlSwitch;
    return 0;
}

// A switch has no address that the host can see.
int nvmlDeviceGetNvLinkRemotePciInfo(Gpu *, unsigned, NvmlPciInfo *info) {
    *info = {"fffffff:ffff:ff"};
    return 0;
}

int nvmlDeviceGetFieldValues(Gpu *, int count, NvmlField *fields) {
    for (NvmlField *field = fields; field < fields + count; field++) {
        field->result = field->id == NvmlLinkStateField ? 0 : NvmlNotSupported;
        field->value = settings().has_peer_access;
    }

    return 0;
}

// libtorch looks up the following functions before it reports a lack of memory. If one is missing, it reports an
// internal assertion instead.

int nvmlDeviceGetGpuFabricInfoV() { return NvmlNotSupported; }

int nvmlDeviceGetNvLinkRemotePciInfo_v2() { return NvmlNotSupported; }

int nvmlSystemGetCudaDriverVersion_v2(int *version) { return cudaDriverGetVersion(version); }
}
