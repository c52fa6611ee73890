namespace DivCo.Sweeps.Settings;

/// <summary>The mode in which a user's generator draws the images of pictures, metrics and <c>divco generate</c>.</summary>
public enum DrawMode
{
    /// <summary>After <c>eval()</c>.</summary>
    Eval,

    /// <summary>As in the training, but with a call for each image.</summary>
    Train,
}
