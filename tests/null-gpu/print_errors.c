// Prints the names and texts of the real CUDA runtime's errors, as the rows of a table for src/errors.cpp.
#include <cuda_runtime_api.h>
#include <stdio.h>
#include <string.h>

int main(void) {
    for (int code = 0; code <= cudaErrorUnknown; code++) {
        if (strncmp(cudaGetErrorName(code), "cuda", 4) == 0) {
            printf("{%d, \"%s\", R\"(%s)\"},\n", code, cudaGetErrorName(code), cudaGetErrorString(code));
        }
    }
}
