// The operators of SyncBatchNorm, which libtorch lacks for CPUs.
#pragma once

#include <ATen/TensorOperators.h>
#include <ATen/core/stack.h>

namespace nullgpu {

// Returns the results of such an operator, or nothing for any other.
inline std::optional<torch::jit::Stack> compute_sync_batch_norm(const std::string &name,
                                                                const torch::jit::Stack &arguments) {
    using at::Tensor;
    using torch::jit::Stack;
    auto tensor = [&](int i) { return arguments[i].toTensor(); };
    auto has = [&](int i) { return arguments[i].isTensor() && tensor(i).defined(); };
    auto channels_last = [&](int i) { return tensor(i).movedim(1, -1); };
    auto rows = [&](int i) { return channels_last(i).flatten(0, -2); };

    // input, epsilon
    if (name == "aten::batch_norm_stats") {
        Tensor mean = rows(0).mean(0);
        Tensor variance = (rows(0) - mean).square().mean(0);
        return Stack{mean, (variance + arguments[1].toDouble()).rsqrt()};
    }

    // input, means, inverse deviations, running mean, running variance, momentum, epsilon, counts
    if (name == "aten::batch_norm_gather_stats_with_counts") {
        double epsilon = arguments[6].toDouble();
        Tensor count = tensor(7).sum();
        Tensor shares = tensor(7).unsqueeze(1) / count;
        Tensor mean = (shares * tensor(1)).sum(0);
        Tensor variance = (shares * (tensor(2).pow(-2) - epsilon + (tensor(1) - mean).square())).sum(0);
        if (has(3)) {
            tensor(3).lerp_(mean, arguments[5].toDouble());
            tensor(4).lerp_(variance * count / (count - 1), arguments[5].toDouble());
        }

        return Stack{mean, (variance + epsilon).rsqrt()};
    }

    // input, weight, bias, mean, inverse deviation
    if (name == "aten::batch_norm_elemt") {
        Tensor output = (channels_last(0) - tensor(3)) * tensor(4);
        output = has(1) ? output * tensor(1) : output;
        output = has(2) ? output + tensor(2) : output;
        return Stack{output.movedim(-1, 1)};
    }

    // gradient, input, mean, inverse deviation
    if (name == "aten::batch_norm_backward_reduce") {
        Tensor sum = rows(0).sum(0);
        Tensor product = (rows(0) * (rows(1) - tensor(2))).sum(0);
        return Stack{sum, product, product * tensor(3), sum};
    }

    // gradient, input, mean, inverse deviation, weight, sum, product, counts
    if (name == "aten::batch_norm_backward_elemt") {
        Tensor through_variance = (channels_last(1) - tensor(2)) * tensor(3).square() * tensor(6);
        Tensor gradient = (channels_last(0) - (tensor(5) + through_variance) / tensor(7).sum()) * tensor(3);
        gradient = has(4) ? gradient * tensor(4) : gradient;
        return Stack{gradient.movedim(-1, 1)};
    }

    return {};
}

} // namespace nullgpu
