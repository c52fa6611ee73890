// The layers of a ResNet GAN that TorchSharp lacks.
using TorchSharp.Modules;
using static TorchSharp.torch;
using static TorchSharp.torch.nn;
using static TorchSharp.torch.nn.functional;

namespace ResNet;

/// <summary>A weight that is divided by its largest singular value (Miyato et al., ICLR 2018).</summary>
public sealed class SpectralWeight : Module
{
    private readonly Parameter weight;
    private readonly Tensor u;

    public SpectralWeight(params long[] shape)
        : base(nameof(SpectralWeight))
    {
        weight = Parameter(init.xavier_uniform_(empty(shape)));
        u = normalize(randn(shape[0]), dim: 0);
        RegisterComponents();
    }

    /// <summary>Returns the weight, after one more step of the power iteration in training.</summary>
    public Tensor Normalize()
    {
        var matrix = weight.flatten(1);
        var right = normalize(matrix.detach().t().mv(u), dim: 0);
        var left = normalize(matrix.detach().mv(right), dim: 0);
        if (training)
        {
            u.copy_(left);
        }

        return weight / left.dot(matrix.mv(right));
    }
}

/// <summary>A convolution with spectral norm, which keeps the size of its maps.</summary>
public sealed class SpectralConv : Module<Tensor, Tensor>
{
    private readonly SpectralWeight weight;
    private readonly Parameter bias;
    private readonly long[] padding;

    public SpectralConv(long inputs, long outputs, long kernel)
        : base(nameof(SpectralConv))
    {
        weight = new(outputs, inputs, kernel, kernel);
        bias = Parameter(zeros(outputs));
        padding = [kernel / 2, kernel / 2];
        RegisterComponents();
    }

    public override Tensor forward(Tensor x) => conv2d(x, weight.Normalize(), bias, padding: padding);
}

/// <summary>Batch norm with a scale and a shift for each class.</summary>
public sealed class ClassNorm : Module<Tensor, Tensor, Tensor>
{
    private readonly BatchNorm2d norm;
    private readonly Embedding scales;
    private readonly Embedding shifts;

    public ClassNorm(long maps, long classes)
        : base(nameof(ClassNorm))
    {
        norm = BatchNorm2d(maps, affine: false);
        scales = Embedding(classes, maps);
        shifts = Embedding(classes, maps);
        init.ones_(scales.weight!);
        init.zeros_(shifts.weight!);
        RegisterComponents();
    }

    public override Tensor forward(Tensor x, Tensor labels) =>
        (norm.call(x) * ToMaps(scales.call(labels))) + ToMaps(shifts.call(labels));

    private static Tensor ToMaps(Tensor values) => values.unsqueeze(2).unsqueeze(3);
}
