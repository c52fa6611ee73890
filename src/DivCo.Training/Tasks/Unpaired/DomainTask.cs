using DivCo.Training.Data;
using DivCo.Training.Torch;
using static TorchSharp.torch;

namespace DivCo.Training.Tasks.Unpaired;

/// <summary>A task that translates images between two domains, without pairs. Every image of both domains is a condition.</summary>
internal abstract class DomainTask(ImageDomains dataset, ComputeDevice device) : GanTask(device)
{
    /// <summary>Number of conditions: the images of domain A, which are translated to B, followed by those of domain B, which are translated to A.</summary>
    public override int Conditions => dataset.CountA + dataset.CountB;

    /// <summary>
    /// The conditions in a sample picture. Half of the rows show images of A, the other half those of B, regardless of the sizes of the domains.
    /// </summary>
    public override IReadOnlyList<int> PictureConditions =>
        [
            .. EvenlySpread(dataset.CountA, LargestPicture / 2),
            .. EvenlySpread(dataset.CountB, LargestPicture / 2).Select(image => dataset.CountA + image),
        ];

    public override Tensor ConditionImage(int condition)
    {
        var image = new HostTensor<float>(dataset.ImageSize.Shape(dataset.Channels));
        if (condition < dataset.CountA)
        {
            dataset.CopyA(condition, Augmentation.None, image.Values);
        }
        else
        {
            dataset.CopyB(condition - dataset.CountA, Augmentation.None, image.Values);
        }

        return Device.Upload(image);
    }

    protected Domain TargetOf(int condition) => condition < dataset.CountA ? Domain.B : Domain.A;
}
