using System.Collections.Frozen;

namespace DivCo.Training.Tasks.Exported;

/// <summary>
/// The operators that exported networks may use. They only compute a result from their inputs. Other operators could read files, or draw from
/// libtorch's generators. An operator that libtorch doesn't know would even end the process.
/// </summary>
internal static class Operators
{
    public const string Attention = "scaled_dot_product_attention";

    private static readonly FrozenSet<string> Known = FrozenSet.Create(
        """
        abs absolute acos acosh adaptive_avg_pool1d adaptive_avg_pool2d adaptive_avg_pool3d adaptive_max_pool1d adaptive_max_pool2d adaptive_max_pool3d add addbmm
        addcdiv addcmul addmm addmv addr affine_grid_generator alias all amax amin aminmax any arange argmax argmin argsort asin asinh atan atan2 atanh avg_pool1d
        avg_pool2d avg_pool3d baddbmm batch_norm bilinear bitwise_and bitwise_not bitwise_or bitwise_xor bmm broadcast_tensors broadcast_to cat cdist ceil celu
        channel_shuffle chunk clamp clamp_max clamp_min clip clone col2im column_stack concat concatenate constant_pad_nd contiguous conv1d conv2d conv3d
        conv_transpose1d conv_transpose2d conv_transpose3d convolution copy cos cosh cosine_similarity cross cummax cummin cumprod cumsum detach diag diag_embed
        diagonal diff div divide dot dstack einsum elu embedding eq erf erfc erfinv exp exp2 expand expand_as expm1 eye fill flatten flip fliplr flipud float_power
        floor floor_divide fmod frac full full_like gather ge gelu glu grid_sampler group_norm gru gru_cell gt hardshrink hardsigmoid hardswish hardtanh hstack hypot
        im2col index index_add index_copy index_fill index_put index_select inner instance_norm isfinite isinf isnan kron layer_norm le leaky_relu lerp lift_fresh
        lift_fresh_copy linalg_cross linalg_matrix_norm linalg_norm linalg_vector_norm linear linspace log log10 log1p log2 log_sigmoid log_softmax logaddexp
        logical_and logical_not logical_or logical_xor logit logsumexp lstm lstm_cell lt masked_fill matmul matrix_H max max_pool1d max_pool2d max_pool3d maximum
        mean meshgrid min minimum mish mm moveaxis movedim mT mul multiply mv nan_to_num narrow ne neg negative new_full new_ones new_zeros norm norm_except_dim
        numel numpy_T one_hot ones ones_like outer pad pairwise_distance permute pixel_shuffle pixel_unshuffle pow prelu prod ravel reciprocal reflection_pad1d
        reflection_pad2d reflection_pad3d relu relu6 remainder repeat repeat_interleave replication_pad1d replication_pad2d replication_pad3d reshape reshape_as
        rms_norm roll rot90 round rsqrt rsub scalar_tensor scaled_dot_product_attention scatter scatter_add scatter_reduce select select_scatter selu sigmoid sign
        silu sin sinc sinh size slice slice_scatter softmax softplus softshrink sort split split_with_sizes sqrt square squeeze stack std std_mean sub subtract sum
        swapaxes swapdims t take_along_dim tan tanh tensor_split tensordot threshold tile to topk transpose tril triu true_divide trunc type_as unbind unflatten
        unfold unsqueeze upsample_bicubic2d upsample_bilinear2d upsample_linear1d upsample_nearest1d upsample_nearest2d upsample_nearest3d upsample_trilinear3d var
        var_mean vdot view view_as vstack where zero zeros zeros_like _to_copy _upsample_bicubic2d_aa _upsample_bilinear2d_aa _upsample_nearest_exact1d
        _upsample_nearest_exact2d _upsample_nearest_exact3d _weight_norm
        binary_cross_entropy binary_cross_entropy_with_logits cosine_embedding_loss cross_entropy_loss huber_loss kl_div l1_loss margin_ranking_loss mse_loss
        nll_loss_nd smooth_l1_loss triplet_margin_loss xlogy
        angle bartlett_window blackman_window complex conj fft_fft fft_fft2 fft_fftfreq fft_fftn fft_fftshift fft_ifft fft_ifft2 fft_ifftn fft_ifftshift
        fft_irfft fft_irfft2 fft_irfftn fft_rfft fft_rfft2 fft_rfftfreq fft_rfftn hamming_window hann_window imag istft kaiser_window polar real resolve_conj
        stft view_as_complex view_as_real
        __and__ __iand__ __ior__ __ixor__ __lshift__ __or__ __rshift__ __xor__ bucketize copysign count_nonzero deg2rad digamma dist fmax fmin
        frobenius_norm ger greater greater_equal heaviside hinge_embedding_loss i0 isclose less less_equal lgamma logspace nanmean nansum not_equal rad2deg renorm
        searchsorted sgn soft_margin_loss special_erf special_erfc special_erfinv special_expit special_ndtr special_ndtri trace unsafe_chunk unsafe_split
        arccos arcsin arctan arctan2 atleast_1d atleast_2d atleast_3d block_diag cov det fill_diagonal gradient inverse kthvalue linalg_det linalg_inv
        linalg_slogdet linalg_solve logdet masked_scatter max_pool1d_with_indices max_pool2d_with_indices median pdist quantile slogdet take
        tril_indices triu_indices
        """.Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries)
    );

    private static readonly FrozenSet<string> Aliasing = FrozenSet.Create(
        """
        alias chunk contiguous detach diagonal expand flatten movedim narrow permute reshape select slice split split_with_sizes squeeze t to transpose unbind
        unflatten unfold unsqueeze view view_as
        """.Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries)
    );

    private static readonly FrozenSet<string> Random = FrozenSet.Create(
        """
        binomial cauchy fractional_max_pool2d geometric multinomial native_dropout poisson rrelu rrelu_with_noise _sample_dirichlet _standard_gamma
        """.Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries)
    );

    private static readonly FrozenDictionary<string, NoiseFormula> Noise = new Dictionary<string, NoiseFormula>
    {
        ["randn"] = new(IsNormal: true, "{x}"),
        ["normal"] = new(IsNormal: true, "{x} * {std=1.0} + {mean=0.0}"),
        ["log_normal"] = new(IsNormal: true, "torch.exp({x} * {std=2.0} + {mean=1.0})"),
        ["rand"] = new(IsNormal: false, "{x}") { IsBelowOne = true },
        ["uniform"] = new(IsNormal: false, "{x} * ({to=1.0} - {from=0.0}) + {from=0.0}"),
        ["randint"] = new(IsNormal: false, "torch.floor({x} * ({high} - {low=0})) + {low=0}") { IsInteger = true },
        ["random"] = new(IsNormal: false, "torch.floor({x} * ({to} - {from=0})) + {from=0}") { IsInteger = true },
        ["randperm"] = new(IsNormal: false, "torch.argsort({x}, stable=True)"),
        ["exponential"] = new(IsNormal: false, "-torch.log({x}) / {lambd=1.0}"),
        ["bernoulli"] = new(IsNormal: false, "torch.lt({x}, {p=self})"),
        ["bernoulli_"] = new(IsNormal: false, "torch.lt({x}, {p=0.5})"),
    }.ToFrozenDictionary();

    /// <summary>Operators that can drop elements, each with the name of the argument that sets the dropout probability.</summary>
    private static readonly FrozenDictionary<string, string> Dropping = new Dictionary<string, string>
    {
        ["dropout"] = "p",
        ["feature_dropout"] = "p",
        ["alpha_dropout"] = "p",
        ["feature_alpha_dropout"] = "p",
        [Attention] = "dropout_p",
        ["lstm"] = "dropout",
        ["gru"] = "dropout",
    }.ToFrozenDictionary();

    /// <summary>The names of all allowed operators. A test checks that libtorch knows all of them.</summary>
    public static IEnumerable<string> Names => Known;

    /// <summary>Returns true if networks may use an operator.</summary>
    /// <param name="name">The operator's short name, such as <c>conv2d</c> for <c>torch.ops.aten.conv2d.default</c>.</param>
    public static bool IsKnown(string name) => Known.Contains(WithoutUnderscore(name));

    /// <summary>Returns true if an operator draws random numbers in a way that no <see cref="RandomLayer"/> replaces.</summary>
    public static bool IsRandom(string name) => Random.Contains(WithoutUnderscore(name));

    /// <summary>Returns the formula of an operator that draws noise. Null for other operators.</summary>
    public static NoiseFormula? FindNoise(string name) =>
        Noise.GetValueOrDefault(name)
        ?? Noise.GetValueOrDefault(WithoutUnderscore(name).Replace("_like", "", StringComparison.Ordinal));

    /// <summary>Returns true if a call drops elements in training, and a mask can replace its random numbers.</summary>
    public static bool Drops(Node node) =>
        (node.Operator == Attention || IsDropout(node.Operator)) && DroppedShare(node.Operator, node.Inputs) > 0;

    /// <summary>Returns the nodes whose result the graph changes in place, directly or through a view.</summary>
    public static HashSet<Node> FindOverwritten(Graph graph)
    {
        var nodes = new HashSet<Node>();
        var names = new HashSet<string?>();
        foreach (var node in graph.Nodes.Reverse())
        {
            var results = node.Outputs.SelectMany(output => output.AsTensors ?? [output.AsTensor ?? new("")]);
            var isOverwritten = results.Any(tensor => names.Contains(tensor.Name)) && nodes.Add(node);
            names.UnionWith(node.Inputs.Where(input => input.Name == "out").Select(input => input.Arg.AsTensor?.Name));
            if (
                node.Inputs.Count > 0
                && (node.Operator.EndsWith('_') || (isOverwritten && Aliasing.Contains(node.Operator)))
            )
            {
                names.Add(node.Inputs[0].Arg.AsTensor?.Name);
            }
        }

        return nodes;
    }

    /// <summary>Returns the dropout probability of a call in training. 0 if the call never drops elements.</summary>
    public static double DroppedShare(string name, IReadOnlyList<NamedArgument> inputs)
    {
        var isOff = inputs.Any(input => input is { Name: "train", Arg.AsBool: false });
        if (isOff || !Dropping.TryGetValue(WithoutUnderscore(name), out var argument))
        {
            return 0;
        }

        return inputs.FirstOrDefault(input => input.Name == argument)?.Arg switch
        {
            null => 0,
            { AsFloat: { } share } => share,
            { AsInt: { } share } => share,
            _ => throw new ExportedNetworkException(
                $"the dropout probability of its {name} isn't a constant; use a fixed number"
            ),
        };
    }

    /// <summary>Returns true if an operator does nothing but dropout. Returns false for attention, which can also drop elements.</summary>
    public static bool IsDropout(string name) =>
        name != "native_dropout" && WithoutUnderscore(name).EndsWith("dropout", StringComparison.Ordinal);

    /// <summary>Returns an operator's name without the underscore that marks in-place operators.</summary>
    private static string WithoutUnderscore(string name) =>
        name.EndsWith('_') && !name.EndsWith("__", StringComparison.Ordinal) ? name[..^1] : name;
}

/// <summary>The way to compute an operator's noise from the trial's random numbers.</summary>
/// <param name="IsNormal">True if the formula needs standard normal numbers, false for uniform ones in (0, 1).</param>
/// <param name="Text">TorchScript in which <c>{x}</c> stands for these numbers, and <c>{name=default}</c> for an argument of the call.</param>
internal sealed record NoiseFormula(bool IsNormal, string Text)
{
    /// <summary>Number of different uniform numbers.</summary>
    public const int MaxChoices = 1 << 23;

    public bool IsInteger { get; init; }

    public bool IsBelowOne { get; init; }
}
