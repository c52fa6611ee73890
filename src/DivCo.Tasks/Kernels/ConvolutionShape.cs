namespace DivCo.Tasks.Kernels;

/// <summary>The sizes of a convolution along one axis.</summary>
/// <param name="Image">Number of pixels of an image.</param>
/// <param name="Map">Number of pixels of a map.</param>
/// <param name="Padding">Number of zeros before an image. There are as many behind it as the maps need.</param>
internal readonly record struct ConvolutionAxis(int Image, int Map, int Kernel, int Stride, int Padding);

/// <summary>
/// A convolution of images [rows, H, W, channels] with weights [maps, channels, h, w], which gives maps [rows, H', W', maps]. A transposed
/// convolution has the same shape, and runs from the maps to the images.
/// </summary>
internal readonly record struct ConvolutionShape(
    int Rows,
    int Channels,
    int Maps,
    ConvolutionAxis Down,
    ConvolutionAxis Across
)
{
    /// <summary>Number of weights between one channel and one map.</summary>
    public int KernelArea => Down.Kernel * Across.Kernel;
}

/// <summary>
/// The addresses of a convolution's tensors. A call computes each new tensor whose address isn't null, from the two other given ones. It computes new
/// images or new maps, but not both.
/// </summary>
internal readonly unsafe struct ConvolutionTensors
{
    public float* Images { get; init; }

    public float* Maps { get; init; }

    public float* Weights { get; init; }

    /// <summary>A value for each channel of the new images or maps. Null for none.</summary>
    public float* Bias { get; init; }

    public float* NewImages { get; init; }

    public float* NewMaps { get; init; }

    public float* NewWeights { get; init; }
}
