namespace DivCo.Engine.RandomNumbers;

/// <summary>
/// The purpose of a random number. Never change the value of a purpose, because trials would get other weights. Adding purposes is safe.
/// </summary>
public enum StreamPurpose : byte
{
    InitialWeight = 1,
    EpochOrder = 2,
    Query = 3,
    Positive = 4,
    Negative = 5,
    SecondCode = 6,
    EvaluationLatent = 7,
    SyntheticData = 8,
    BalancedDraw = 9,
    EvaluationDraw = 20,
    FixedFilter = 21,
    Augmentation = 10,
    PosteriorNoise = 30,
    ContentNoise = 40,
    OtherDomain = 41,
    RealVariation = 50,
    GeneratedVariation = 51,
    ModuleWeights = 60,
    ModuleNoise = 61,
    WholeBatchNoise = 62,
    LossNoise = 63,
    DrawnNoise = 64,
}
