using Microsoft.Win32.SafeHandles;

namespace DivCo.Children;

/// <summary>The message to a network for features. <c>divco/_child/evaluation/metric_modules.py</c> answers it.</summary>
public static class FeaturesRole
{
    /// <summary>Writes the features of images [rows, C, H, W], as float32.</summary>
    public sealed record ComputeFeatures(SafeFileHandle ImagesFile, SafeFileHandle ResultsFile, TensorEntry Images)
        : ChildRequest<WrittenFeatures>;
}

/// <param name="Length">Number of features for each image.</param>
public sealed record WrittenFeatures(long Length);
